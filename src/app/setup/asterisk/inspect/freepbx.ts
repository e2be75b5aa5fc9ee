/**
 * Reads what `lampfield asterisk setup` needs to know about FreePBX from the running Asterisk: the
 * feature codes for call pickup and voicemail, and the users whose phones have non-standard device
 * names.
 */
import { parseHint } from '../../../../pbx/states/hint.ts'
import { hintDevicesOf } from '../../../../pbx/states/user-devices.ts'
import { findFeatureCode, readExtensions, type Extension } from './dialplan.ts'
import { databaseFormat, readCompleteListing } from './listing.ts'

export interface FreepbxInfo {
  /** FreePBX's directed call pickup feature, or undefined if the dialplan does not have it. */
  readonly pickup: PickupFeature | undefined
  readonly voicemailCode: string
  /**
   * Maps a user's extension number to those of the user's phones whose device name does not follow
   * from that number. For example, if user 100 has the phones `PJSIP/100` and `PJSIP/555`, the
   * entry is `PJSIP/555`.
   */
  readonly nonStandardPhones: ReadonlyMap<string, readonly string[]>
}

export interface PickupFeature {
  readonly code: string
  /** Dialplan priority of the `Hangup()` step that runs when `Pickup()` has found no call. */
  readonly hangupPriority: number
  /**
   * The extensions for picking up a call from a ring group member, such as `**104` for member 104.
   * FreePBX generates one for each member, with the same steps as its general pickup pattern.
   */
  readonly memberExtensions: readonly string[]
}

export async function inspectFreepbx(): Promise<FreepbxInfo> {
  return {
    pickup: findPickupFeature(await readExtensions('app-pickup')),
    voicemailCode: findFeatureCode(await readExtensions('app-dialvm'))?.code ?? '*98',
    nonStandardPhones: await readNonStandardPhones(),
  }
}

function findPickupFeature(extensions: readonly Extension[]): PickupFeature | undefined {
  const { code, pattern } = findFeatureCode(extensions) ?? {}
  const hangupPriority = pattern && findHangupPriority(pattern)
  if (code === undefined || hangupPriority === undefined) return undefined

  // Find the pickup extensions of ring group members, such as `**104`, but not those of whole ring
  // groups, such as `**600`. Both look alike, but a group's extension has extra steps that check
  // who may pick up. The two can therefore be told apart by the priority of their `Hangup()`.
  const memberExtensions = extensions
    .filter((extension) => findHangupPriority(extension) === hangupPriority)
    .map(({ name }) => name)
    .filter((name) => name.startsWith(code) && /^\d+$/.test(name.slice(code.length)))
  return { code, hangupPriority, memberExtensions }
}

function findHangupPriority({ applications }: Extension): number | undefined {
  return [...applications.keys()].findLast(
    (priority) =>
      applications.get(priority) === 'Hangup' && applications.get(priority - 1) === 'Pickup',
  )
}

async function readNonStandardPhones(): Promise<Map<string, string[]>> {
  // Find FreePBX's ad hoc (hot-desking) devices, in order to leave them out below. Such a device
  // has no fixed user, because anyone can log in to it at any time.
  const deviceTypeListing = await readCompleteListing('database showkey type', databaseFormat)
  const adhocDevices = new Set(
    deviceTypeListing.match(/(?<=^\/DEVICE\/)[^/]+(?=\/type +: adhoc)/gm),
  )

  const phones = new Map<string, string[]>()
  for (const { name, hint = '' } of await readExtensions('ext-local')) {
    const standardDevices = hintDevicesOf(name)
    const devices = parseHint(hint).devices.filter(
      (device) =>
        !standardDevices.includes(device) && !adhocDevices.has(device.split('/')[1] ?? ''),
    )
    if (/^\d+$/.test(name) && devices.length > 0) phones.set(name, devices)
  }
  return phones
}
