/**
 * Switches whose lamp is a device, and whose effect on calls is a key of Asterisk's database, with
 * the names that FreePBX gives them. The node reaches the database through the dialplan in this
 * file: a SIP message needs no further right on the server.
 */
import { forwardings } from '../../model/database.ts'
import type { DeviceState } from '../../model/device-state.ts'
import { addressText, type AsteriskSettings } from '../settings.ts'

export interface Switch {
  /** The key is this text and the number of the switch. */
  readonly key: string
  /** The same for its lamp. */
  readonly lamp: string
  /** Each phone of a user has a further lamp: this text and the number of the phone. */
  readonly phoneLamp?: string
  /**
   * The state of the lamps and the value of the key, in each position. An empty value deletes the
   * key.
   */
  readonly on: { readonly lamp: DeviceState; readonly value: string | undefined }
  readonly off: { readonly lamp: DeviceState; readonly value: string }
}

/** The value of a forwarding is its target, which the lamp does not tell. */
export const switches = {
  night: {
    key: 'DAYNIGHT/C',
    lamp: 'Custom:DAYNIGHT',
    on: { lamp: 'INUSE', value: 'NIGHT' },
    off: { lamp: 'NOT_INUSE', value: 'DAY' },
  },
  dnd: {
    key: 'DND/',
    lamp: 'Custom:DND',
    phoneLamp: 'Custom:DEVDND',
    on: { lamp: 'BUSY', value: 'YES' },
    off: { lamp: 'UNAVAILABLE', value: '' },
  },
  forwarding: {
    key: forwardings,
    lamp: 'Custom:CF',
    phoneLamp: 'Custom:DEVCF',
    on: { lamp: 'BUSY', value: undefined },
    off: { lamp: 'NOT_INUSE', value: '' },
  },
} as const satisfies Record<string, Switch>

export type SwitchKind = keyof typeof switches
export type UserKind = Exclude<SwitchKind, 'night'>

/**
 * All that a value can contain. None of it has a meaning in an expression or in the arguments of an
 * application.
 */
const characters = '0-9a-zA-Z+*#'
const valuePattern = new RegExp(`^[${characters}]{0,40}$`)

export const isSwitchValue = (value: string): boolean => valuePattern.test(value)

/** The number of a switch in the name of its key or lamp, which begins with `prefix`. */
export function numberIn(name: string, prefix: string): string | undefined {
  const number = name.slice(prefix.length)
  return name.startsWith(prefix) && /^\d{1,20}$/.test(number) ? number : undefined
}

/**
 * The switches of users that these settings share. Every program on the server can send a message,
 * so a forwarding needs credentials.
 */
export const followedKinds = ({ follow = [], credentials }: AsteriskSettings): UserKind[] =>
  [...new Set(follow)].filter((kind) => kind !== 'forwarding' || credentials !== undefined)

/**
 * The context for messages of the node. A night switch has its number as the extension, and its
 * mode as the body.
 */
export function switchDialplan(settings: AsteriskSettings): string {
  const entry = `${switches.night.key}\${EXTEN}`
  const night = `; FreePBX routes calls by this database. The node sends the mode of a day/night switch that all servers share.
[${settings.name}-switch]
exten => _X!,1,Set(mode=\${FILTER(A-Z,\${MESSAGE(body)})})
 same => n,GotoIf($["\${mode}" = "\${FILTER(A-Z,\${DB(${entry})})}"]?end)
 same => n,Set(DB(${switches.night.key}\${FILTER(0-9,\${EXTEN})})=\${mode})
 same => n(end),Hangup()
`
  const kinds = followedKinds(settings)
  if (kinds.length === 0) return night
  return [
    night,
    ...kinds.map((kind) => userDialplan(kind, settings)),
    surveyDialplan(kinds, settings),
  ].join('\n')
}

/** One message reads the switches of so many users. */
export const surveyedUsersMax = 40

/** A loop would log some lines for each user, so one step reads all keys. */
function surveyDialplan(kinds: readonly UserKind[], settings: AsteriskSettings): string {
  const numbers = Array.from(
    { length: surveyedUsersMax },
    (_, index) => `\${CUT(fields,/,${index + 2})}`,
  )
  const values = numbers.flatMap((number) =>
    kinds.map((kind) => `\${DB(${switches[kind].key}${number})}`),
  )
  return `; The body is ID/NUMBER/NUMBER… The answer is ID, and for each number its ${kinds.join(' and ')}.
exten => read,1,Set(fields=\${FILTER(0-9a-f/,\${MESSAGE(body)})})
 same => n,Set(MESSAGE(body)=\${CUT(fields,/,1)}/${values.join('/')})
${sendAnswer(settings)}`
}

/**
 * The message still has the address that it came with, for which MessageSend would log a warning.
 */
const sendAnswer = ({ name, sipListen }: AsteriskSettings): string => ` same => n,Set(MESSAGE(to)=)
 same => n,MessageSend(pjsip:${name}/sip:${name}@${addressText(sipListen)})
`

function userDialplan(kind: UserKind, settings: AsteriskSettings): string {
  const { key, lamp, phoneLamp, on, off } = switches[kind]
  const [id, number, old, value, light] = [1, 2, 3, 4, 5].map(
    (field) => `\${CUT(fields,/,${field})}`,
  )
  const entry = `${key}${number}`
  return `; The body is ID/NUMBER/OLD/NEW. ${key}NUMBER becomes NEW if it still is OLD, and the lamps follow. With /light at the end they
; follow in any case. The answer is ID/VALUE.
exten => ${kind},1,Set(fields=\${FILTER(${characters}/,\${MESSAGE(body)})})
 same => n,GotoIf($["${old}" = "${value}" | "${old}" != "\${FILTER(${characters},\${DB(${entry})})}"]?kept)
 same => n,GotoIf($["${value}" = ""]?off)
 same => n,Set(DB(${entry})=${value})
 same => n,Goto(light)
 same => n(off),Set(deleted=\${DB_DELETE(${entry})})
 same => n,Goto(light)
 same => n(kept),GotoIf($["${light}" != "light"]?answer)
 same => n(light),Set(state=${off.lamp})
 same => n,GotoIf($[\${LEN(\${DB(${entry})})} = 0]?user)
 same => n,Set(state=${on.lamp})
 same => n(user),Set(DEVICE_STATE(${lamp}${number})=\${state})
 same => n,Set(phones=\${FILTER(0-9&,\${DB(AMPUSER/${number}/device)})})
 same => n,GotoIf($["\${phones}" != ""]?phone)
 same => n,Set(phones=${number})
 same => n(phone),Set(DEVICE_STATE(${phoneLamp}\${SHIFT(phones,&)})=\${state})
 same => n,GotoIf($["\${phones}" != ""]?phone)
 same => n(answer),Set(MESSAGE(body)=${id}/\${DB(${entry})})
${sendAnswer(settings)}`
}
