/**
 * What "lampfield asterisk status" reports: the view of the node, and the causes that only the
 * Asterisk on this machine and its files show.
 */
import type { BridgeStatus } from '../../asterisk/bridge.ts'
import type { ControlClient } from '../../control/client/client.ts'
import { LampfieldError } from '../../model/error.ts'
import { CommandError } from '../command-error.ts'
import type { Flags } from '../configuration/configuration.ts'
import { followLogs } from './inspect/logs.ts'
import { NodeConf } from './inspect/node-conf.ts'
import { makePlan } from './plan/plan.ts'
import { survey } from './inspect/running-asterisk.ts'

/** The node already says so if Asterisk hangs. */
const consoleMaxMs = 5000
/** A refused node asks every few seconds, so the reason stands this near the end of the log. */
const recentBytes = 50_000

export async function asteriskStatus(
  client: ControlClient,
  flags: Flags,
  env: NodeJS.ProcessEnv,
): Promise<BridgeStatus> {
  if (flags['node'] !== undefined) return client.asterisk()
  const status = await client.asterisk<BridgeStatus>().catch(async (error: unknown) => {
    if (!(error instanceof LampfieldError)) throw error
    const causes = await diagnose(undefined, flags, env)
    throw causes.length === 0 ? error : new CommandError([error.message, ...causes].join('\n'))
  })
  return { ...status, problems: [...(await diagnose(status, flags, env)), ...status.problems] }
}

/** Whether the setup must run again, for "lampfield check". */
export async function setupAdvice(
  status: BridgeStatus | undefined,
  flags: Flags,
  env: NodeJS.ProcessEnv,
): Promise<string[]> {
  return status?.connected === true && flags['node'] === undefined
    ? diagnose(status, flags, env)
    : []
}

/** Nothing if this user cannot ask Asterisk. */
async function diagnose(
  status: BridgeStatus | undefined,
  flags: Flags,
  env: NodeJS.ProcessEnv,
): Promise<string[]> {
  try {
    const node = new NodeConf(flags, env)
    const isWell = status !== undefined && status.problems.length === 0
    // A connection that was made by hand, and works, need not be what the setup would make.
    if (isWell && !node.isSetUp) return []
    const { site, modules } = await makePlan(await survey(consoleMaxMs), node, {
      held: status?.sipListen,
    })
    // The node learns a new port from Asterisk.
    const withoutPort = (text = ''): string => text.replace(/^(asterisk = \S+):\d+/m, '$1')
    const changes = site.draft.changes.filter(
      ({ file, before, after }) =>
        !(isWell && file === node.file && withoutPort(before) === withoutPort(after)),
    )
    // FreePBX sets the rights of all files of Asterisk at each start.
    const lasting = changes.filter(({ before, after }) => before !== after || !site.isFreepbx)
    const steps = [
      ...lasting.map(({ file, reasons }) => `${file}: ${reasons.join('; ')}`),
      ...modules.map((name) => `load ${name}`),
    ]
    const again = `"lampfield asterisk setup" must run${node.isSetUp ? ' again' : ''}. Its plan: ${steps.join('. ')}.`
    if (site.obstacles.length > 0) return site.obstacles
    if (steps.length > 0) return [again]
    if (status?.link !== 'refused') return []
    const quote = await followLogs(site, recentBytes)
    return [...quote([node.settings.sipListen.host]), ...site.suspects]
  } catch (error) {
    const isExplained = error instanceof LampfieldError || error instanceof CommandError
    if (isExplained || (error as NodeJS.ErrnoException).code === 'EACCES') return []
    throw error
  }
}
