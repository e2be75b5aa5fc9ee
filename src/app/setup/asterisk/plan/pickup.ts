/**
 * Generates the FreePBX dialplan for picking up a call that rings on another server. The pickup is
 * tried over internal trunks, which are the trunks with the dialplan context `from-internal`. Those
 * are assumed to lead to the company's other servers.
 */
import type { PickupFeature } from '../inspect/freepbx.ts'

/**
 * How many seconds another server has to answer a call pickup that is tried over a trunk. After
 * this time the attempt is cancelled on that server, and on any server to which the attempt was
 * forwarded.
 */
const attemptTimeoutSeconds = 5

/**
 * How the pickup dialplan matches ring group members: with one pattern, or with an explicit list,
 * which goes stale when a group changes.
 */
export type RingGroupMatchStyle = 'pattern' | 'list'

/**
 * Returns the name of the generated dialplan context that handles call pickup for ring group
 * members. Asterisk searches this context before FreePBX's own contexts.
 */
export const ringGroupContextOf = (name: string): string => `${name}-pickup-code`

/**
 * Whether the generated dialplan may override FreePBX's pickup extensions for ring group members,
 * such as `**104`. Overriding is unsafe if the pickup code has only digits, because the code plus a
 * member's number could then be a real phone number.
 */
export const canMatchRingGroupMembers = ({ code }: PickupFeature): boolean => !/^\d+$/.test(code)

export function formatPickupDialplan(
  name: string,
  pickup: PickupFeature,
  match: RingGroupMatchStyle,
): string {
  const members =
    match === 'pattern' ? formatRingGroupPattern(name, pickup) : formatRingGroupList(name, pickup)
  const blocks = [
    formatEntryStep(name, pickup),
    canMatchRingGroupMembers(pickup) && members,
    formatSearchContexts(name, pickup.code),
  ]
  return blocks.filter(Boolean).join('\n')
}

/**
 * Returns the dialplan step that starts searching other servers for the ringing call. The step
 * replaces the `Hangup()` that FreePBX runs after a local `Pickup()` has found no call, so local
 * pickup behaves as before.
 */
function formatEntryStep(name: string, { code, hangupPriority }: PickupFeature): string {
  return `; Picks up a call that rings on another server.
[app-pickup]
exten => _${code}X.,${hangupPriority},${formatGotoSearch(name, code)}
`
}

/**
 * Returns the dialplan that picks up calls ringing at ring group members on other servers. A single
 * pattern for all members replaces one step of FreePBX's dialplan: the `Hangup()` after an
 * unsuccessful `Pickup()`.
 *
 * The pattern also matches the pickup extension of a whole ring group, such as `**600`, where the
 * step with the same number comes before `Pickup()` and must not be lost. The generated dialplan
 * detects this case and runs FreePBX's original step. It does so in a subroutine, because
 * `Pickup(600)` needs the call to stay in FreePBX's context.
 */
function formatRingGroupPattern(name: string, { code, hangupPriority }: PickupFeature): string {
  const pattern = `_${code}X.`
  return `${formatRingGroupHeader(name)}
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
 * Returns the dialplan that picks up calls ringing at ring group members on other servers, with one
 * literal extension such as `**104` for each member. Unlike a pattern, the list matches no
 * unrelated extension, but it must be regenerated when a ring group changes.
 */
function formatRingGroupList(
  name: string,
  { code, hangupPriority, memberExtensions }: PickupFeature,
): string {
  if (memberExtensions.length === 0) return ''

  const lines = memberExtensions.map(
    (extension) => `exten => ${extension},${hangupPriority},${formatGotoSearch(name, code)}\n`,
  )
  return `${formatRingGroupHeader(name)}\n${lines.join('')}`
}

function formatRingGroupHeader(name: string): string {
  return `; A member of a ring group has an exact extension in app-pickup, which hides the pattern. This context is searched before.
[from-internal-custom]
include => ${ringGroupContextOf(name)}

[${ringGroupContextOf(name)}]`
}

const formatGotoSearch = (name: string, code: string): string =>
  `Goto(${name}-pickup,\${FILTER(0-9,\${EXTEN:${code.length}})},1)`

/**
 * Returns the dialplan that looks for the ringing call on other servers, by dialling the pickup
 * code over each trunk between the company's servers in turn. Outbound routes are never used,
 * because they could lead to a carrier.
 *
 * The current trunk number is stored in the extension: `101*3` is the attempt to pick up 101 over
 * trunk 3. A channel variable would stay on the call and could affect a later transfer. The unusual
 * extension also stops a second person's `Pickup(101)` from grabbing the trunk's channel. The `o`
 * option of `Dial()` makes the caller ID show `101` rather than `101*3`.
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
 same => n,GotoIf($[\${EPOCH} - 0\${${forwardedAtVariable}} <= ${attemptTimeoutSeconds}]?end)
 same => n(search),Set(${forwardedAtVariable}=\${EPOCH})
 same => n,Goto(${name}-pickup-trunks,\${EXTEN}*0,next)
 same => n(end),Hangup()

exten => is-phone,1,Set(LOCAL(device)=\${CUT(CHANNEL,-,1)})
 same => n,Return(\${DB_EXISTS(DEVICE/\${CUT(device,/,2)}/dial)})

[${name}-pickup-trunks]
exten => _X!,1,Dial(\${OUT_${trunk}}/${code}${number}\${OUT_${trunk}_SUFFIX},${attemptTimeoutSeconds},\${TRUNK_OPTIONS}o(${number}))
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
