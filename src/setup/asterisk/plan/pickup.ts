/**
 * Pickup of a call that rings on another server with FreePBX. Only a trunk with the context
 * from-internal leads to such a server.
 */
import type { PickupFeature } from '../inspect/freepbx.ts'

/**
 * A trunk has this time to answer. When it is over, the attempt ends on all servers that have
 * passed it on.
 */
const attemptTimeoutS = 5

/** How the dialplan finds the members of ring groups. A list goes stale when a group changes. */
export type MemberMatch = 'pattern' | 'list'

/** The context for members. Asterisk searches it before those of FreePBX. */
export const membersContext = (name: string): string => `${name}-pickup-code`

/** With a code of digits, the extension of a member can also be a number of another context. */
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
 * Replaces the step that hangs up after Pickup() has found no call, so that pickup on the own
 * server is the same as before.
 */
function formatEntryStep(name: string, { code, hangupPriority }: PickupFeature): string {
  return `; Picks up a call that rings on another server.
[app-pickup]
exten => _${code}X.,${hangupPriority},${formatGotoSearch(name, code)}
`
}

/**
 * Asterisk looks up each step anew, through all included contexts. So this pattern also takes the
 * step from the extension of a ring group, which is still checking the caller at that point. That
 * step runs as a subroutine, because `Pickup(600)` needs the call to keep its context.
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

/** Exact lines take no step from any other extension. */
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
 * Dials the code over one internal trunk after the other, and never through an outbound route,
 * which could end at a carrier.
 *
 * The call goes on after the pickup, and can be transferred, so no variable may stay on its
 * channels. The extension holds the position instead: `101*3` is the attempt for 101 over trunk 3.
 * It also keeps `Pickup(101)` of a second person from taking the trunk's channel. `Dial()` would make
 * that extension the caller ID of the channel, so its option `o` sets the number.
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
