/** Pickup of a call that rings on another server with FreePBX. Only a trunk with the context from-internal leads to such a server. */
import { sectionsOfType, variableOf, variablesIn } from './asterisk-conf.ts'
import { extensionsOf, featureOf } from './running.ts'
import type { Site } from './site.ts'

interface Trunk {
  readonly number: string
  readonly peer: string
}

/** Returns the dialplan, and notes where pickup cannot work. */
export async function planPickup(site: Site, name: string): Promise<string> {
  const [code, extension] = featureOf(await extensionsOf('app-pickup')) ?? []
  const [last] = [...(extension?.applications ?? [])].findLast(([, application]) => application === 'Pickup') ?? []
  if (code === undefined || last === undefined) return ''
  site.notes.push(...hindrances(site).map((cause) => `Pickup with ${code} ${cause}.`))
  return dialplan(name, code, last + 1)
}

function hindrances(site: Site): string[] {
  const conf = site.conf('extensions.conf')
  const globals = new Map(variablesIn(conf, 'globals').map(({ name, value }) => [name, value]))
  const trunks = internalTrunks(site, globals)
  if (trunks.length === 0) return ['reaches no other server: give the trunk between two servers the context from-internal on both']
  const steps = conf.sections.flatMap(({ variables }) => variables.map(({ value }) => value)).join('\n')
  const dials = [...steps.matchAll(/dialout-trunk,(?:s,1\()?(\d+),([^,)\n]*)/g)]
  const hasPrefix = ({ number }: Trunk): boolean => {
    const dialled = dials.filter(([, trunk]) => trunk === number).map(([, , digits]) => digits)
    return Boolean(globals.get(`outprefix_${number}`)) || (dialled.length > 0 && !dialled.includes('${EXTEN}'))
  }
  const remedy = 'it needs a route that passes the extension unchanged'
  return trunks.filter(hasPrefix).map(({ peer }) => `uses no dial prefix, but calls over the trunk ${peer} have one: ${remedy}`)
}

/** The global OUT_3 is `IAX2/paris`, or `PJSIP` with `@paris` in OUT_3_SUFFIX. */
function internalTrunks(site: Site, globals: ReadonlyMap<string, string>): Trunk[] {
  const peers = new Map([
    ['PJSIP', sectionsOfType(site.conf('pjsip.conf'), 'endpoint')],
    ['IAX2', site.conf('iax.conf').sections],
    ['SIP', site.conf('sip.conf').sections],
  ])
  return [...globals].flatMap(([key, value]) => {
    const [, number] = /^out_(\d+)$/.exec(key) ?? []
    const [driver = '', peer = globals.get(`${key}_suffix`)?.slice(1)] = value.split('/')
    const section = peers.get(driver)?.find(({ name }) => name === peer)
    if (number === undefined || section === undefined) return []
    return variableOf(section, 'context')?.value === 'from-internal' ? [{ number, peer: section.name }] : []
  })
}

/**
 * Replaces the step that hangs up after Pickup() has found no call, so that pickup on the own server is the same as before. The call then takes
 * the route to the number. Variables of its channel hide those of FreePBX: they put the code before the number, or close a trunk.
 */
function dialplan(name: string, code: string, priority: number): string {
  return `; Picks up a call that rings on another server.
[app-pickup]
exten => _${code}X.,${priority},Goto(${name}-pickup,\${FILTER(0-9,\${EXTEN:${code.length}})},1)

[${name}-pickup]
exten => _X!,1,GotoIf($["\${EXTENSION_STATE(\${EXTEN}@${name}-lamps):0:4}" != "RING"]?end)
 same => n,Gosub(trunks,1)
 same => n,Set(inside=\${GOSUB_RETVAL})
 same => n,GotoIf(\${DB_EXISTS(AMPUSER/\${EXTEN}/device)}?own)
 same => n,GotoIf($["\${inside}" != "" & \${DIALPLAN_EXISTS(outbound-allroutes,\${EXTEN},1)}]?outbound-allroutes,\${EXTEN},1:end)
; A user of two servers has no route, so each trunk is tried. Only for a phone, or the call would go round.
 same => n(own),Set(caller=\${CUT(CHANNEL,-,1)})
 same => n,GotoIf(\${DB_EXISTS(DEVICE/\${CUT(caller,/,2)}/dial)}?:end)
 same => n(next),GotoIf(\${ISNULL(\${inside})}?end)
 same => n,Set(trunk=\${SHIFT(inside,-)})
 same => n,ExecIf($["\${OUTDISABLE_\${trunk}}" != "on"]?Dial(\${OUT_\${trunk}}/${code}\${EXTEN}\${OUT_\${trunk}_SUFFIX},5))
 same => n,Goto(next)
 same => n(end),Hangup()

; Returns the numbers of the trunks with the context from-internal, which lead to servers of the company. All others are closed: for routes
; with OUTDISABLE, and as the destination of a route with OUTMAXCHANS. FreePBX numbers its trunks from 1, with gaps where some were deleted.
exten => trunks,1,Set(LOCAL(found)=)
 same => n,Set(LOCAL(trunk)=0)
 same => n,Set(LOCAL(last)=50)
 same => n(next),ExecIf($[\${INC(trunk)} > \${last}]?Return(\${found}))
 same => n,GotoIf(\${ISNULL(\${OUT_\${trunk}})}?next)
 same => n,Set(last=$[\${trunk} + 50])
 same => n,Set(GOSUB_RETVAL=)
 same => n,GosubIf($["\${OUT_\${trunk}:0:5}" = "PJSIP"]?pjsip,1(\${OUT_\${trunk}_SUFFIX:1}))
 same => n,GosubIf($["\${OUT_\${trunk}:0:5}" = "IAX2/"]?iax2,1(\${OUT_\${trunk}:5}))
 same => n,GosubIf($["\${OUT_\${trunk}:0:4}" = "SIP/"]?sip,1(\${OUT_\${trunk}:4}))
 same => n,GotoIf($["\${GOSUB_RETVAL}" = "from-internal"]?inside)
 same => n,Set(__OUTDISABLE_\${trunk}=on)
 same => n,Set(__OUTMAXCHANS_\${trunk}=0)
 same => n,Goto(next)
 same => n(inside),Set(OUTPREFIX_\${trunk}=${code})
 same => n,Set(found=\${found}\${trunk}-)
 same => n,Goto(next)
exten => pjsip,1,Return(\${PJSIP_ENDPOINT(\${ARG1},context)})
exten => iax2,1,Return(\${IAXPEER(\${ARG1},context)})
exten => sip,1,Return(\${SIPPEER(\${ARG1},context)})
`
}
