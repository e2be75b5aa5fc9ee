/** The feature codes and users of FreePBX, as its dialplan shows them. */
import { standardDevicesOf } from '../../../asterisk/state/user-devices.ts'
import { parseHint } from '../../../model/hint.ts'
import { runAsteriskCommand } from '../../subprocess.ts'
import { findFeatureCode, readExtensions, type Extension } from './dialplan.ts'

export interface FreepbxInfo {
  /** Undefined if the dialplan has no directed call pickup. */
  readonly pickup: PickupFeature | undefined
  readonly voicemailCode: string
  /** The phones that are not named after their user, by her number. */
  readonly nonStandardPhones: ReadonlyMap<string, readonly string[]>
}

export interface PickupFeature {
  readonly code: string
  /** The priority of the step that hangs up after `Pickup()` has found no call. */
  readonly hangupPriority: number
  /** Each member of a ring group has an exact extension with the same steps, such as `**104`. */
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

  // The extension of a ring group itself has more steps, which check who may pick up.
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
  // Another user can log in at an adhoc device at any time.
  const deviceTypeListing = await runAsteriskCommand('database showkey type')
  const adhocDevices = new Set(
    deviceTypeListing.match(/(?<=^\/DEVICE\/)[^/]+(?=\/type +: adhoc)/gm),
  )

  const phones = new Map<string, string[]>()
  for (const { name, hint = '' } of await readExtensions('ext-local')) {
    const standardDevices = [...standardDevicesOf(name), `Custom:DND${name}`]
    const devices = parseHint(hint).devices.filter(
      (device) =>
        !standardDevices.includes(device) && !adhocDevices.has(device.split('/')[1] ?? ''),
    )
    if (/^\d+$/.test(name) && devices.length > 0) phones.set(name, devices)
  }
  return phones
}
