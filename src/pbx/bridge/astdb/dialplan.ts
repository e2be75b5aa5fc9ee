/**
 * Generates the dialplan through which the node reads and writes AstDB. The node runs this dialplan
 * by sending Asterisk a SIP MESSAGE, and therefore needs no other permissions on the server.
 */
import {
  featureKeyOf,
  phoneLampOf,
  userLampOf,
  type UserFeature,
} from '../../states/user-features.ts'
import { formatAddress, type AsteriskSettings } from '../settings.ts'
import { dialplanFeaturesOf, dayNightSwitchFormat, safeCharacters } from './keys.ts'

/**
 * Returns the dialplan context that handles the node's SIP messages. To set a day/night switch, the
 * node uses the switch number as the extension and sends the mode as the body.
 */
export function formatAstDbDialplan(settings: AsteriskSettings): string {
  const dbKey = `${dayNightSwitchFormat.keyPrefix}\${EXTEN}`
  const nightModeSection = `; FreePBX routes calls by this database. The node sends the mode of a day/night switch that all servers share.
[${settings.name}-switch]
exten => _X!,1,Set(mode=\${FILTER(A-Z,\${MESSAGE(body)})})
 same => n,GotoIf($["\${mode}" = "\${FILTER(A-Z,\${DB(${dbKey})})}"]?end)
 same => n,Set(DB(${dayNightSwitchFormat.keyPrefix}\${FILTER(0-9,\${EXTEN})})=\${mode})
 same => n(end),Hangup()
`
  const features = dialplanFeaturesOf(settings)
  if (features.length === 0) return nightModeSection
  return [
    nightModeSection,
    ...features.map((feature) => formatCompareAndSetExtension(feature, settings)),
    formatPollExtension(features, settings),
  ].join('\n')
}

/** Maximum number of users whose AstDB keys are read with one SIP message. */
export const maxUsersPerRead = 40

/**
 * Returns the dialplan extension `read`, which replies with the AstDB values of a batch of users.
 * The extension reads all values in a single step, because a loop would make Asterisk log several
 * lines per user.
 */
function formatPollExtension(features: readonly UserFeature[], settings: AsteriskSettings): string {
  const numbers = Array.from(
    { length: maxUsersPerRead },
    (_, index) => `\${CUT(fields,/,${index + 2})}`,
  )
  const values = numbers.flatMap((number) =>
    features.map((feature) => `\${DB(${featureKeyOf(feature, number)})}`),
  )
  return `; The body is ID/NUMBER/NUMBER… The answer is ID, and for each number its ${features.map(({ name }) => name).join(' and ')}.
exten => read,1,Set(fields=\${FILTER(0-9a-f/,\${MESSAGE(body)})})
 same => n,Set(MESSAGE(body)=\${CUT(fields,/,1)}/${values.join('/')})
${formatReplySteps(settings)}`
}

/**
 * Returns the dialplan steps that send an extension's result back to the node as a SIP MESSAGE. The
 * first step clears the To address left over from the incoming message, because MessageSend would
 * log a warning about that address.
 */
const formatReplySteps = ({
  name,
  sipListen,
}: AsteriskSettings): string => ` same => n,Set(MESSAGE(to)=)
 same => n,MessageSend(pjsip:${name}/sip:${name}@${formatAddress(sipListen)})
`

/**
 * Returns the dialplan extension that performs a compare-and-set on a user's AstDB key for one
 * feature, and replies with the resulting value. After a write, or on request, the extension also
 * sets the user's lamps to match the key.
 */
function formatCompareAndSetExtension(feature: UserFeature, settings: AsteriskSettings): string {
  const { name, family, lampStates } = feature
  const [id, number = '', oldValue, newValue, lightFlag] = [1, 2, 3, 4, 5].map(
    (field) => `\${CUT(fields,/,${field})}`,
  )
  const dbKey = featureKeyOf(feature, number)
  return `; The body is ID/NUMBER/OLD/NEW. ${family}/NUMBER becomes NEW if it still is OLD, and the lamps follow. With /light at the end they
; follow in any case. The answer is ID/VALUE.
exten => ${name},1,Set(fields=\${FILTER(${safeCharacters}/,\${MESSAGE(body)})})
 same => n,GotoIf($["${oldValue}" = "${newValue}" | "${oldValue}" != "\${FILTER(${safeCharacters},\${DB(${dbKey})})}"]?kept)
 same => n,GotoIf($["${newValue}" = ""]?off)
 same => n,Set(DB(${dbKey})=${newValue})
 same => n,Goto(light)
 same => n(off),Set(deleted=\${DB_DELETE(${dbKey})})
 same => n,Goto(light)
 same => n(kept),GotoIf($["${lightFlag}" != "light"]?answer)
 same => n(light),Set(state=${lampStates.off})
 same => n,GotoIf($[\${LEN(\${DB(${dbKey})})} = 0]?user)
 same => n,Set(state=${lampStates.on})
 same => n(user),Set(DEVICE_STATE(${userLampOf(feature, number)})=\${state})
 same => n,Set(phones=\${FILTER(0-9&,\${DB(AMPUSER/${number}/device)})})
 same => n,GotoIf($["\${phones}" != ""]?phone)
 same => n,Set(phones=${number})
 same => n(phone),Set(DEVICE_STATE(${phoneLampOf(feature, '${SHIFT(phones,&)}')})=\${state})
 same => n,GotoIf($["\${phones}" != ""]?phone)
 same => n(answer),Set(MESSAGE(body)=${id}/\${DB(${dbKey})})
${formatReplySteps(settings)}`
}
