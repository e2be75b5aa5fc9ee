/**
 * Switches whose lamp is a device, and whose effect on calls is a key of Asterisk's database, with the names that FreePBX gives them. The node
 * reaches the database through the dialplan in this file: a SIP message needs no further right on the server.
 */
import { forwardings } from '../model/database.ts'
import type { DeviceState } from '../model/device-state.ts'
import { addressText, type AsteriskSettings } from './settings.ts'

export interface Switch {
  /** The key is this text and the number of the switch. */
  readonly key: string
  /** The same for its lamps. The first one changes with the key. */
  readonly lamps: readonly [string, ...string[]]
  /** The state of the lamps and the value of the key, in each position. An empty value deletes the key. */
  readonly on: { readonly lamp: DeviceState; readonly value: string | undefined }
  readonly off: { readonly lamp: DeviceState; readonly value: string }
}

/** The value of a forwarding is its target, which the lamp does not tell. */
export const switches = {
  night: { key: 'DAYNIGHT/C', lamps: ['Custom:DAYNIGHT'], on: { lamp: 'INUSE', value: 'NIGHT' }, off: { lamp: 'NOT_INUSE', value: 'DAY' } },
  dnd: { key: 'DND/', lamps: ['Custom:DND', 'Custom:DEVDND'], on: { lamp: 'BUSY', value: 'YES' }, off: { lamp: 'UNAVAILABLE', value: '' } },
  forwarding: {
    key: forwardings,
    lamps: ['Custom:CF', 'Custom:DEVCF'],
    on: { lamp: 'BUSY', value: undefined },
    off: { lamp: 'NOT_INUSE', value: '' },
  },
} as const satisfies Record<string, Switch>

export type SwitchKind = keyof typeof switches

/** All that a value can contain. None of it has a meaning in an expression or in the arguments of an application. */
const characters = '0-9a-zA-Z+*#'
const valuePattern = new RegExp(`^[${characters}]{0,40}$`)

export const isSwitchValue = (value: string): boolean => valuePattern.test(value)

/** The number of a switch in the name of its key or lamp, which begins with `prefix`. */
export function numberIn(name: string, prefix: string): string | undefined {
  const number = name.slice(prefix.length)
  return name.startsWith(prefix) && /^\d{1,20}$/.test(number) ? number : undefined
}

/** The switches of users that these settings share. Every program on the server can send a message, so a forwarding needs credentials. */
export const followedKinds = ({ follow = [], credentials }: AsteriskSettings): SwitchKind[] =>
  [...new Set(follow)].filter((kind) => kind !== 'forwarding' || credentials !== undefined)

/** The context for messages of the node. A night switch has its number as the extension, and its mode as the body. */
export function switchDialplan(settings: AsteriskSettings): string {
  const night = `; FreePBX routes calls by this database. The node sends the mode of a day/night switch that all servers share.
[${settings.name}-switch]
exten => _[0-9],1,Set(DB(${switches.night.key}\${EXTEN})=\${FILTER(A-Z,\${MESSAGE(body)})})
`
  return [night, ...followedKinds(settings).map((kind) => userDialplan(kind, settings))].join('\n')
}

function userDialplan(kind: SwitchKind, { name, sipListen }: AsteriskSettings): string {
  const { key, lamps, on, off } = switches[kind]
  const [id, number, old, value] = [1, 2, 3, 4].map((field) => `\${CUT(fields,/,${field})}`)
  const entry = `${key}${number}`
  const light = (state: DeviceState): string => lamps.map((lamp) => ` same => n,Set(DEVICE_STATE(${lamp}${number})=${state})`).join('\n')
  return `; The body is ID/NUMBER/OLD/NEW. ${key}NUMBER becomes NEW if it still is OLD. The answer is ID/VALUE.
exten => ${kind},1,Set(fields=\${FILTER(${characters}/,\${MESSAGE(body)})})
 same => n,GotoIf($["${old}" = "${value}" | "${old}" != "\${FILTER(${characters},\${DB(${entry})})}"]?answer)
 same => n,GotoIf($["${value}" = ""]?off)
 same => n,Set(DB(${entry})=${value})
${light(on.lamp)}
 same => n,Goto(answer)
 same => n(off),Set(deleted=\${DB_DELETE(${entry})})
${light(off.lamp)}
 same => n(answer),Set(MESSAGE(body)=${id}/\${DB(${entry})})
 same => n,MessageSend(pjsip:${name}/sip:${name}@${addressText(sipListen)})
`
}
