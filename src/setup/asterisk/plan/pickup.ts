/**
 * Generates the FreePBX dialplan for picking up a call that rings on another server. Only trunks
 * with the context from-internal are assumed to lead to such a server.
 */
import type { PickupFeature } from '../inspect/freepbx.ts'

/**
 * Seconds that a trunk has to answer a pickup attempt. When they expire, the attempt is cancelled
 * on every server that forwarded it.
 */
const attemptTimeoutS = 5

/**
 * How the pickup dialplan matches ring group members: with one pattern, or with an explicit list,
 * which goes stale when a group changes.
 */
export type MemberMatch = 'pattern' | 'list'

/**
 * Returns the name of the dialplan context that handles pickup for ring group members. Asterisk
 * searches it before FreePBX's own contexts.
 */
export const membersContext = (name: string): string => `${name}-pickup-code`

/**
 * Whether the dialplan can safely match ring group members. With an all-digit pickup code, the code
 * plus a member's number could be a real number in another context.
 */
export const canMatchMembers = ({ code }: PickupFeature): boolean => !/^\d+$/.test(code)

export function formatPickupDialplan(
  name: string,
  pickup: PickupFeature,
  match: MemberMatch,
): string {
  const members =
    match === 'pattern' ? formatMemberPattern(name, pickup) : formatMemberList(name, pickup)
  const blocks = [
    formatEntryStep(name, pickup),
    canMatchMembers(pickup) && members,
    formatSearchContexts(name, pickup.code),
  ]
  return blocks.filter(Boolean).join('\n')
}

/**
 * Returns a dialplan step that starts the search on other servers. It replaces the `Hangup()` that
 * follows an unsuccessful `Pickup()`, so local pickup behaves as before.
 */
function formatEntryStep(name: string, { code, hangupPriority }: PickupFeature): string {
  return `; Picks up a call that rings on another server.
[app-pickup]
exten => _${code}X.,${hangupPriority},${formatGotoSearch(name, code)}
`
}

/**
 * Returns the dialplan that handles ring group members with a single pattern. Asterisk looks up
 * every step afresh through all included contexts, so the pattern also intercepts this step of a
 * ring group's own extension, which is still checking the caller at that point. The original step
 * is then run as a subroutine, because `Pickup(600)` needs the call to stay in its context.
 */
function formatMemberPattern(name: string, { code, hangupPriority }: PickupFeature): string {
  const pattern = `_${code}X.`
  return `${formatMembersHeader(name)}
exten => ${pattern},${hangupPriority},Gosub(\${IF($["\${PICKUP_EXTEN}" = ""]?${name}-own-step:${name}-not-found)},\${EXTEN},${hangupPriority})

; FreePBX sets PICKUP_EXTEN just before it tries Pickup(). Until then, its own step runs.
[${name}-own-step]
include => from-internal-additional
exten => ${pattern},${hangupPriority + 1},Return()

[${name}-not-found]
exten => ${pattern},${hangupPriority},StackPop()
 same => n,${formatGotoSearch(name, code)}
`
}

/**
 * Returns the dialplan that handles ring group members with one literal extension each. Unlike a
 * pattern, these cannot override a step of any other extension.
 */
function formatMemberList(
  name: string,
  { code, hangupPriority, memberExtensions }: PickupFeature,
): string {
  if (memberExtensions.length === 0) return ''

  const lines = memberExtensions.map(
    (extension) => `exten => ${extension},${hangupPriority},${formatGotoSearch(name, code)}\n`,
  )
  return `${formatMembersHeader(name)}\n${lines.join('')}`
}

function formatMembersHeader(name: string): string {
  return `; A member of a ring group has an exact extension in app-pickup, which hides the pattern. This context is searched before.
[from-internal-custom]
include => ${membersContext(name)}

[${membersContext(name)}]`
}

const formatGotoSearch = (name: string, code: string): string =>
  `Goto(${name}-pickup,\${FILTER(0-9,\${EXTEN:${code.length}})},1)`

/**
 * Returns the dialplan that looks for the ringing call on other servers. It dials the pickup code
 * over each internal trunk in turn, and never through an outbound route, which could lead to a
 * carrier.
 *
 * The call continues after the pickup and may be transferred, so no variable may be left on its
 * channels. The loop position is stored in the extension instead: `101*3` is the attempt to pick up
 * 101 over trunk 3. This also stops a second person's `Pickup(101)` from grabbing the trunk's
 * channel. `Dial()` would use that extension as the channel's caller ID, so its `o` option sets the
 * plain number.
 */
function formatSearchContexts(name: string, code: string): string {
  const number = '${CUT(EXTEN,*,1)}'
  const trunk = '${CUT(EXTEN,*,2)}'
  const forwardedAtVariable = `GLOBAL(${name}_pickup_\${EXTEN})`
  return `[${name}-pickup]
exten => _X!,1,GotoIf($["\${EXTENSION_STATE(\${EXTEN}@${name}-lamps):0:4}" != "RING"]?end)
 same => n,Gosub(is-phone,1)
 same => n,GotoIf(\${GOSUB_RETVAL}?search)
; Another server asks. A head office passes that on to its branches, but only once, or the call would go round.
 same => n,GotoIf(\${DB_EXISTS(AMPUSER/\${EXTEN}/device)}?end)
 same => n,GotoIf($[\${EPOCH} - 0\${${forwardedAtVariable}} <= ${attemptTimeoutS}]?end)
 same => n(search),Set(${forwardedAtVariable}=\${EPOCH})
 same => n,Goto(${name}-pickup-trunks,\${EXTEN}*0,next)
 same => n(end),Hangup()

exten => is-phone,1,Set(LOCAL(device)=\${CUT(CHANNEL,-,1)})
 same => n,Return(\${DB_EXISTS(DEVICE/\${CUT(device,/,2)}/dial)})

[${name}-pickup-trunks]
exten => _X!,1,Dial(\${OUT_${trunk}}/${code}${number}\${OUT_${trunk}_SUFFIX},${attemptTimeoutS},\${TRUNK_OPTIONS}o(${number}))
 same => n(next),Gosub(after,1(${trunk}))
 same => n,GotoIf($["\${GOSUB_RETVAL}" != ""]?${number}*\${GOSUB_RETVAL},1)
 same => n,Hangup()

; Returns the next trunk with the context from-internal, which leads to a server of the company. FreePBX numbers its trunks from 1, with
; gaps where some were deleted.
exten => after,1,Set(LOCAL(trunk)=\${ARG1})
 same => n,Set(LOCAL(last)=$[\${trunk} + 50])
 same => n(next),ExecIf($[\${INC(trunk)} > \${last}]?Return())
 same => n,GotoIf(\${ISNULL(\${OUT_\${trunk}})}?next)
 same => n,Set(last=$[\${trunk} + 50])
 same => n,GotoIf($["\${OUTDISABLE_\${trunk}}" = "on"]?next)
 same => n,Set(GOSUB_RETVAL=)
 same => n,GosubIf($["\${OUT_\${trunk}:0:5}" = "PJSIP"]?pjsip,1(\${OUT_\${trunk}_SUFFIX:1}))
 same => n,GosubIf($["\${OUT_\${trunk}:0:5}" = "IAX2/"]?iax2,1(\${OUT_\${trunk}:5}))
 same => n,GosubIf($["\${OUT_\${trunk}:0:4}" = "SIP/"]?sip,1(\${OUT_\${trunk}:4}))
 same => n,GotoIf($["\${GOSUB_RETVAL}" != "from-internal"]?next)
 same => n,Return(\${trunk})
exten => pjsip,1,Return(\${PJSIP_ENDPOINT(\${ARG1},context)})
exten => iax2,1,Return(\${IAXPEER(\${ARG1},context)})
exten => sip,1,Return(\${SIPPEER(\${ARG1},context)})
`
}
