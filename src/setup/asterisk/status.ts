/**
 * What "lampfield asterisk status" reports: the view of the node, and the causes that only the
 * Asterisk on this machine and its files show.
 */
import type { BridgeStatus } from '../../asterisk/bridge.ts'
import type { ApiClient } from '../../api/client/client.ts'
import type { Symptom } from '../../model/condition.ts'
import { LampfieldError } from '../../model/error.ts'
import { CommandError } from '../../user-io/command-error.ts'
import type { Flags } from '../../daemon/configuration/configuration.ts'
import type { PlannedChange } from '../files/draft.ts'
import { checkHintSpelling } from './check/hints.ts'
import { checkLoopback } from './check/loopback.ts'
import { corosyncMessage } from './check/old-mechanisms.ts'
import { isCorosyncActive } from './inspect/corosync.ts'
import { readHints } from './inspect/dialplan.ts'
import { LogTail } from './inspect/logs.ts'
import { NodeConf } from './inspect/node-conf.ts'
import { planSetup, type SetupPlan } from './plan/plan.ts'
import { inspectAsterisk } from './inspect/running-asterisk.ts'

/** The node already says so if Asterisk hangs. */
const consoleTimeoutMs = 5000
/** A refused node retries every few seconds, so the reason is this near the end of the log. */
const logLookbackBytes = 50_000

export async function readAsteriskStatus(
  client: ApiClient,
  flags: Flags,
  env: NodeJS.ProcessEnv,
): Promise<BridgeStatus> {
  if (flags['node'] !== undefined) return client.asterisk()
  const status = await client.asterisk<BridgeStatus>().catch(async (error: unknown) => {
    if (!(error instanceof LampfieldError)) throw error
    const causes = await diagnose(undefined, flags, env)
    throw causes.length === 0 ? error : new CommandError([error.message, ...causes].join('\n'))
  })

  // If Asterisk hangs, each of the two waits for its timeout.
  const [causes, hintProblems] = await Promise.all([
    diagnose(status, flags, env),
    ifInspectable(async () => {
      const { settings } = new NodeConf(flags, env)
      return checkHintSpelling(await readHints(consoleTimeoutMs), settings)
    }),
  ])
  return { ...status, problems: [...causes, ...hintProblems, ...status.problems] }
}

/** What the configuration of Asterisk needs, such as another setup, for "lampfield check". */
export async function findSetupAdvice(
  status: BridgeStatus | undefined,
  flags: Flags,
  env: NodeJS.ProcessEnv,
): Promise<Symptom[]> {
  if (status?.connected !== true || flags['node'] !== undefined) return []

  const [setup, corosync] = await Promise.all([
    diagnose(status, flags, env),
    diagnoseCorosync(status),
  ])
  return [
    ...setup.map((message): Symptom => ({ kind: 'setup', message, remedy: '' })),
    ...corosync.map((message): Symptom => ({ kind: 'corosync', message })),
  ]
}

/** A node that only observes sends no states to Asterisk, so res_corosync cannot delete any. */
function diagnoseCorosync({ mode }: BridgeStatus): Promise<string[]> {
  return ifInspectable(async () => {
    const isHarmful = mode === 'bridge' && (await isCorosyncActive(consoleTimeoutMs))
    return isHarmful ? [corosyncMessage] : []
  })
}

function diagnose(
  status: BridgeStatus | undefined,
  flags: Flags,
  env: NodeJS.ProcessEnv,
): Promise<string[]> {
  return ifInspectable(() => diagnoseConnection(status, new NodeConf(flags, env)))
}

/** Finds nothing if this user cannot inspect Asterisk, which is usual without root. */
async function ifInspectable(inspect: () => Promise<string[]>): Promise<string[]> {
  try {
    return await inspect()
  } catch (error) {
    const isExpected = error instanceof LampfieldError || error instanceof CommandError
    if (isExpected || (error as NodeJS.ErrnoException).code === 'EACCES') return []
    throw error
  }
}

async function diagnoseConnection(
  status: BridgeStatus | undefined,
  nodeConf: NodeConf,
): Promise<string[]> {
  const isHealthy = status?.problems.length === 0
  // A connection that was configured by hand, and works, need not be what the setup would write.
  if (isHealthy && !nodeConf.isSetUp) return []

  const running = await inspectAsterisk(consoleTimeoutMs)
  const plan = await planSetup(running, nodeConf, { boundAddress: status?.sipListen })
  const { blockers, possibleCauses } = plan.findings
  if (blockers.length > 0) return blockers

  const natProblems = isHealthy ? [] : await checkLoopback(plan.settings)
  if (natProblems.length > 0) return natProblems

  const steps = describeNeededSteps(plan, nodeConf, { isHealthy })
  if (steps.length > 0) {
    const again = nodeConf.isSetUp ? ' again' : ''
    return [`"lampfield asterisk setup" must run${again}. Its plan: ${steps.join('. ')}.`]
  }

  if (status?.link !== 'refused') return []
  const logTail = await LogTail.open(plan.pbx, logLookbackBytes)
  return [...logTail.findExcerpts([nodeConf.settings.sipListen.host]), ...possibleCauses]
}

function describeNeededSteps(
  { pbx, draft, modules }: SetupPlan,
  nodeConf: NodeConf,
  { isHealthy }: { readonly isHealthy: boolean },
): string[] {
  const withoutPort = (content = ''): string => content.replace(/^(asterisk = \S+):\d+/m, '$1')
  const isNeeded = ({ file, before, after }: PlannedChange): boolean => {
    // The node learns a new port from Asterisk.
    if (isHealthy && file === nodeConf.file) return withoutPort(before) !== withoutPort(after)
    // FreePBX resets the permissions of all files of Asterisk at each start.
    return before !== after || !pbx.isFreepbx
  }

  return [
    ...draft.changes.filter(isNeeded).map(({ file, reasons }) => `${file}: ${reasons.join('; ')}`),
    ...modules.map((name) => `load ${name}`),
  ]
}
