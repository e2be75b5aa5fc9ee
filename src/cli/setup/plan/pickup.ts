/**
 * Pickup of a call that rings on another server with FreePBX. Only a trunk with the context
 * from-internal leads to such a server.
 */
import type { Pickup } from '../inspect/freepbx.ts'

/**
 * A trunk has this time to answer. When it is over, the attempt ends on all servers that have
 * passed it on.
 */
const attemptS = 5

export const pickupDialplan = (name: string, pickup: Pickup): string =>
  [entry(name, pickup), search(name, pickup.code)].join('\n')

/**
 * Replaces the step that hangs up after Pickup() has found no call, so that pickup on the own
 * server is the same as before.
 *
 * Asterisk looks up each step anew, through all included contexts. A pattern in an earlier context
 * would take this step from every extension that it matches, so members get exact lines.
 */
function entry(name: string, { code, hangupPriority, memberExtensions }: Pickup): string {
  const step = (extension: string): string =>
    `exten => ${extension},${hangupPriority},Goto(${name}-pickup,\${FILTER(0-9,\${EXTEN:${code.length}})},1)`
  const forAll = `; Picks up a call that rings on another server.
[app-pickup]
${step(`_${code}X.`)}
`
  // With a code of digits, the extension of a member can also be a number of another context.
  if (memberExtensions.length === 0 || /^\d+$/.test(code)) return forAll

  return `${forAll}
; A member of a ring group has an exact extension in app-pickup, which hides the pattern. This context is searched before.
[from-internal-custom]
include => ${name}-pickup-code

[${name}-pickup-code]
${memberExtensions.map(step).join('\n')}
`
}

/**
 * Dials the code over one internal trunk after the other, and never through an outbound route,
 * which could end at a carrier.
 *
 * The call goes on after the pickup, and can be transferred, so no variable may stay on its
 * channels. The extension holds the position instead: `101*3` is the attempt for 101 over trunk 3.
 * It also keeps `Pickup(101)` of a second person from taking the trunk's channel. `Dial()` would make
 * that extension the caller ID of the channel, so its option `o` sets the number.
 */
function search(name: string, code: string): string {
  const number = '${CUT(EXTEN,*,1)}'
  const trunk = '${CUT(EXTEN,*,2)}'
  const passedAt = `GLOBAL(${name}_pickup_\${EXTEN})`
  return `[${name}-pickup]
exten => _X!,1,GotoIf($["\${EXTENSION_STATE(\${EXTEN}@${name}-lamps):0:4}" != "RING"]?end)
 same => n,Gosub(is-phone,1)
 same => n,GotoIf(\${GOSUB_RETVAL}?search)
; Another server asks. A head office passes that on to its branches, but only once, or the call would go round.
 same => n,GotoIf(\${DB_EXISTS(AMPUSER/\${EXTEN}/device)}?end)
 same => n,GotoIf($[\${EPOCH} - 0\${${passedAt}} <= ${attemptS}]?end)
 same => n(search),Set(${passedAt}=\${EPOCH})
 same => n,Goto(${name}-pickup-trunks,\${EXTEN}*0,next)
 same => n(end),Hangup()

exten => is-phone,1,Set(LOCAL(device)=\${CUT(CHANNEL,-,1)})
 same => n,Return(\${DB_EXISTS(DEVICE/\${CUT(device,/,2)}/dial)})

[${name}-pickup-trunks]
exten => _X!,1,Dial(\${OUT_${trunk}}/${code}${number}\${OUT_${trunk}_SUFFIX},${attemptS},\${TRUNK_OPTIONS}o(${number}))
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
