/** The feature codes and users of FreePBX, as its dialplan shows them. */
import { usualDevices } from '../../../asterisk/state/users.ts'
import { parseHint } from '../../../model/hint.ts'
import { runConsole } from '../../programs.ts'
import { featureCodeOf, readExtensions, type Extension } from './dialplan.ts'

export interface Freepbx {
  /** Undefined if the dialplan has no directed call pickup. */
  readonly pickup: Pickup | undefined
  readonly voicemailCode: string
  /** The phones that are not named after their user, by her number. */
  readonly unusualPhones: ReadonlyMap<string, readonly string[]>
}

export interface Pickup {
  readonly code: string
  /** The priority of the step that hangs up after `Pickup()` has found no call. */
  readonly hangupPriority: number
  /** Each member of a ring group has an exact extension with the same steps, such as `**104`. */
  readonly memberExtensions: readonly string[]
}

export async function inspectFreepbx(): Promise<Freepbx> {
  return {
    pickup: pickupOf(await readExtensions('app-pickup')),
    voicemailCode: featureCodeOf(await readExtensions('app-dialvm'))?.code ?? '*98',
    unusualPhones: await readUnusualPhones(),
  }
}

function pickupOf(extensions: readonly Extension[]): Pickup | undefined {
  const { code, pattern } = featureCodeOf(extensions) ?? {}
  const hangupPriority = pattern && hangupAfterPickup(pattern)
  if (code === undefined || hangupPriority === undefined) return undefined

  // The extension of a ring group itself has more steps, which check who may pick up.
  const memberExtensions = extensions
    .filter((extension) => hangupAfterPickup(extension) === hangupPriority)
    .map(({ name }) => name)
    .filter((name) => name.startsWith(code) && /^\d+$/.test(name.slice(code.length)))
  return { code, hangupPriority, memberExtensions }
}

function hangupAfterPickup({ applications }: Extension): number | undefined {
  return [...applications.keys()].findLast(
    (priority) =>
      applications.get(priority) === 'Hangup' && applications.get(priority - 1) === 'Pickup',
  )
}

async function readUnusualPhones(): Promise<Map<string, string[]>> {
  // Another user can log in at an adhoc device at any time.
  const types = await runConsole('database showkey type')
  const adhoc = new Set(types.match(/(?<=^\/DEVICE\/)[^/]+(?=\/type +: adhoc)/gm))

  const phones = new Map<string, string[]>()
  for (const { name, hint = '' } of await readExtensions('ext-local')) {
    const usual = [...usualDevices(name), `Custom:DND${name}`]
    const devices = parseHint(hint).devices.filter(
      (device) => !usual.includes(device) && !adhoc.has(device.split('/')[1] ?? ''),
    )
    if (/^\d+$/.test(name) && devices.length > 0) phones.set(name, devices)
  }
  return phones
}
