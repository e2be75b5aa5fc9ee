/**
 * An _exclusion_ is a reason why the bridge does not pass on a device or a mailbox. The bridge skips
 * whatever has an exclusion, and `lampfield explain` prints that same exclusion, so the two cannot
 * disagree.
 */
import type { Spare } from '../reconciler/spare.ts'
import type { AsteriskSettings } from '../settings.ts'

/** Inbound is from Asterisk to the cluster, and outbound is from the cluster to Asterisk. */
export type Direction = 'inbound' | 'outbound'

interface SettingExclusion {
  readonly kind: Direction | 'local' | 'own-device' | 'spare'
  /** The setting's name in lampfield.conf. */
  readonly setting: string
  readonly value: string | RegExp
}

export type Exclusion =
  | SettingExclusion
  | { readonly kind: 'own-queue'; readonly queue: string }
  | { readonly kind: 'mailbox-device' | 'own-endpoint' }

/** Returns the filter or the mode that excludes a device or a mailbox in one direction. */
export function findFilterExclusion(
  settings: AsteriskSettings,
  subject: 'devices' | 'mailboxes',
  direction: Direction,
  name: string,
): Exclusion | undefined {
  if (direction === 'outbound' && settings.mode !== 'bridge') {
    return { kind: direction, setting: 'mode', value: settings.mode }
  }

  const suffix = direction === 'inbound' ? 'In' : 'Out'
  const pattern = settings[`${subject}${suffix}`]
  if (pattern === undefined || pattern.test(name)) return undefined
  return { kind: direction, setting: `${subject}_${suffix.toLowerCase()}`, value: pattern }
}

/** A passive spare publishes nothing that it may have from the copy of its main server. */
export function findSpareExclusion(
  { copyOf }: AsteriskSettings,
  spare: Spare,
): Exclusion | undefined {
  if (copyOf === undefined || spare.state !== 'passive') return undefined
  return { kind: 'spare', setting: 'copy_of', value: copyOf }
}

const changeSetting = 'change that setting and restart the node'

/** Returns a sentence that names the cause of an exclusion, and says what to do about it. */
export function describeExclusion(server: string, exclusion: Exclusion): string {
  switch (exclusion.kind) {
    case 'mailbox-device':
      return 'Each Asterisk derives this device from a mailbox, so ask about that mailbox instead.'
    case 'own-endpoint':
      return `${server} never shares this device, because it is the endpoint of its own node.`
    case 'own-queue':
      return `${server} shows only its own queue ${exclusion.queue}: to watch that of another server, rename one of the queues.`
    case 'inbound':
      return `${server} does not publish what its Asterisk reports, because of ${quote(exclusion)}: to publish it, ${changeSetting}.`
    case 'outbound':
      return `${server} does not send this state to its Asterisk, because of ${quote(exclusion)}: to send it, ${changeSetting}.`
    case 'local':
      return `${server} neither publishes nor receives this state, because of ${quote(exclusion)}: to share it, ${changeSetting}.`
    case 'own-device':
      return `${server} shows only its own state of this device, because of ${quote(exclusion)}: to watch that of another server, delete that line and restart the node.`
    case 'spare':
      return `${server} does not publish what its Asterisk reports while its main server runs, because of ${quote(exclusion)}: if it is no spare, ${changeSetting}.`
  }
}

function quote({ setting, value }: SettingExclusion): string {
  const text = typeof value === 'string' ? value : value.source.replaceAll('\\/', '/')
  return `"${setting} = ${text}"`
}
