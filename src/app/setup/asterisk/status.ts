/**
 * Collects the report of `lampfield asterisk status`: the node's view of its link to Asterisk, plus
 * causes of problems that can only be found by inspecting the local Asterisk and its files.
 */
import type { BridgeStatus } from '../../../pbx/bridge/bridge.ts'
import { formatProblemsFor } from '../../../pbx/bridge/problems.ts'
import { formatAddress } from '../../../pbx/bridge/settings.ts'
import { DeviceFilter } from '../../../pbx/bridge/state/device-context.ts'
import type { ApiClient } from '../../api/client/client.ts'
import type { Symptom } from '../../../engine/model/condition.ts'
import { LampfieldError, messageOf } from '../../../engine/model/error.ts'
import { CommandError } from '../../user-io/command-error.ts'
import { readDataDirectory, type Flags } from '../../daemon/configuration/configuration.ts'
import type { PlannedChange } from '../files/draft.ts'
import {
  AsteriskNotFoundError,
  ConsoleFailedError,
  ConsoleTimeoutError,
  isRoot,
} from '../subprocess.ts'
import { checkAbandonedEndpoint } from './check/abandoned-endpoint.ts'
import { checkHintSpelling } from './check/hints.ts'
import { checkLoopback } from './check/loopback.ts'
import { corosyncMessage } from './check/old-mechanisms.ts'
import { isCorosyncActive } from './inspect/corosync.ts'
import { readHints } from './inspect/dialplan.ts'
import { IncompleteListingError } from './inspect/listing.ts'
import { LogTail } from './inspect/logs.ts'
import { NodeConf } from './inspect/node-conf.ts'
import { requestBridgeStatus, undefinedIfUnavailable } from './inspect/running-node.ts'
import { planSetup, type SetupPlan } from './plan/plan.ts'
import { inspectAsterisk } from './inspect/running-asterisk.ts'

/**
 * How long a status command waits for Asterisk's console. A short timeout is enough, because the
 * node already reports a hung Asterisk as a problem.
 */
const consoleTimeoutMs = 5000
/**
 * How many bytes at the end of Asterisk's log are searched to find out why Asterisk rejects the
 * node's SIP requests. The node retries every few seconds, so the explanation is always recent.
 */
const logLookbackBytes = 50_000

const bridgeOffRemedy =
  'Run "lampfield asterisk setup", and keep the lines that it adds to lampfield.conf. To disconnect Asterisk instead, add --undo.'

export interface AsteriskStatus extends BridgeStatus {
  /** One message for each inspection that had no result. Absent if there is none. */
  readonly unchecked?: readonly string[]
}

interface Inspection {
  readonly problems: readonly string[]
  readonly unchecked: readonly string[]
}

export async function readAsteriskStatus(
  client: ApiClient,
  flags: Flags,
  env: NodeJS.ProcessEnv,
): Promise<AsteriskStatus> {
  if (flags['node'] !== undefined) return client.request('getAsterisk') as Promise<never>
  const status = await requestBridgeStatus(client).catch(async (error: unknown) => {
    if (!(error instanceof LampfieldError)) throw error
    const { problems, unchecked } = await diagnose(client, undefined, flags, env)
    const causes = [...problems, ...unchecked]
    throw causes.length === 0 ? error : new CommandError([error.message, ...causes].join('\n'))
  })
  const nodeProblems = isRoot()
    ? formatProblemsFor(
        'asterisk status',
        status.problems,
        (await client.request('getNode')).conditions,
      )
    : status.problems

  // Look for connection problems and misspelled hints concurrently. If Asterisk hangs, the user
  // then waits for one console timeout instead of two.
  const [connection, hints] = await Promise.all([
    diagnose(client, status, flags, env),
    tryInspect(status, async () => {
      const { settings, isSharedSwitch } = new NodeConf(flags, env)
      const filter = new DeviceFilter(settings, isSharedSwitch)
      return checkHintSpelling(await readHints(consoleTimeoutMs), filter)
    }),
  ])
  const problems = [...connection.problems, ...hints.problems, ...nodeProblems]
  const unchecked = [...new Set([...connection.unchecked, ...hints.unchecked])]
  return { ...status, problems, ...(unchecked.length > 0 && { unchecked }) }
}

/**
 * Returns advice about the local Asterisk's configuration for `lampfield check` and `lampfield
 * status`, for example that the setup must run again.
 */
export async function findSetupAdvice(
  client: ApiClient,
  status: BridgeStatus | undefined,
  flags: Flags,
  env: NodeJS.ProcessEnv,
): Promise<{ symptoms: Symptom[]; unchecked: readonly string[] }> {
  if (status?.connected === false || flags['node'] !== undefined) {
    return { symptoms: [], unchecked: [] }
  }

  if (status === undefined) {
    const { problems, unchecked } = await diagnoseMissingBridge(flags, env)
    const alarm = { kind: 'setup', severity: 'alarm', remedy: bridgeOffRemedy } as const
    return { symptoms: problems.map((message) => ({ ...alarm, message })), unchecked }
  }

  const [setup, corosync] = await Promise.all([
    diagnose(client, status, flags, env),
    diagnoseCorosync(status),
  ])
  return {
    symptoms: [
      ...setup.problems.map((message): Symptom => ({ kind: 'setup', message, remedy: '' })),
      ...corosync.problems.map((message): Symptom => ({ kind: 'corosync', message })),
    ],
    unchecked: [...new Set([...setup.unchecked, ...corosync.unchecked])],
  }
}

function diagnoseMissingBridge(flags: Flags, env: NodeJS.ProcessEnv): Promise<Inspection> {
  return tryInspect(undefined, async () => {
    const nodeConf = new NodeConf(flags, env)
    if (isConfOfOtherNode(nodeConf, undefined, flags, env)) return []
    return checkAbandonedEndpoint(nodeConf, consoleTimeoutMs)
  })
}

/**
 * Whether `--data-dir` selects a second node on this machine, while the configuration file
 * describes the bridge of the first.
 */
function isConfOfOtherNode(
  { isOff, settings }: NodeConf,
  status: BridgeStatus | undefined,
  flags: Flags,
  env: NodeJS.ProcessEnv,
): boolean {
  const hasOtherBridge = !isOff && formatAddress(settings.sipListen) !== status?.sipListen
  return hasOtherBridge && readDataDirectory(flags, env) !== readDataDirectory({}, env)
}

/**
 * Warns if Asterisk also shares states through its res_corosync module. When the corosync service
 * stops, the module deletes the states that the node has sent to Asterisk. There is no warning in
 * `observe` mode, because the node then sends no states.
 */
function diagnoseCorosync(status: BridgeStatus): Promise<Inspection> {
  return tryInspect(status, async () => {
    const isHarmful = status.mode === 'bridge' && (await isCorosyncActive(consoleTimeoutMs))
    return isHarmful ? [corosyncMessage] : []
  })
}

function diagnose(
  client: ApiClient,
  status: BridgeStatus | undefined,
  flags: Flags,
  env: NodeJS.ProcessEnv,
): Promise<Inspection> {
  return tryInspect(status, async () => {
    const nodeConf = new NodeConf(flags, env)
    if (status !== undefined && isConfOfOtherNode(nodeConf, status, flags, env)) return []

    return diagnoseConnection(client, status, nodeConf).catch((error: unknown) => {
      // The setup has run here, so Asterisk is installed, but in an unusual directory.
      const isInstalled = error instanceof AsteriskNotFoundError && nodeConf.isSetUp
      throw isInstalled ? new CommandError('the program asterisk is not in PATH') : error
    })
  })
}

/** Runs a function that looks for problems in the local Asterisk, or says why it could not run. */
async function tryInspect(
  status: BridgeStatus | undefined,
  inspect: () => Promise<string[]>,
): Promise<Inspection> {
  try {
    return { problems: await inspect(), unchecked: [] }
  } catch (error) {
    const isExpected = error instanceof LampfieldError || error instanceof CommandError
    if (!isExpected && (error as NodeJS.ErrnoException).code !== 'EACCES') throw error
    return { problems: [], unchecked: describeFailedInspection(error, status) }
  }
}

function describeFailedInspection(error: unknown, status: BridgeStatus | undefined): string[] {
  if (error instanceof IncompleteListingError) return [error.message]
  if (error instanceof ConsoleTimeoutError) {
    return [
      `could not check "${error.command}", because Asterisk's console took more than ${error.timeoutMs / 1000} seconds`,
    ]
  }

  // There is nothing to inspect if Asterisk is stopped, or in another container or machine.
  if (status?.connected !== true || error instanceof AsteriskNotFoundError) return []

  // Omit the command, so that inspections which fail for the same reason share one note.
  const cause =
    error instanceof ConsoleFailedError ? error.detail || 'its console failed' : messageOf(error)
  const reason = isRoot() ? cause.replaceAll('\n', '; ') : 'run this command as root'
  return [`could not check the configuration of Asterisk: ${reason}`]
}

async function diagnoseConnection(
  client: ApiClient,
  status: BridgeStatus | undefined,
  nodeConf: NodeConf,
): Promise<string[]> {
  const isHealthy = status?.problems.length === 0
  // If the administrator connected Asterisk to the node by hand and it works, report nothing, even
  // if the files differ from what the setup would write.
  if (isHealthy && !nodeConf.isSetUp) return []

  const running = await inspectAsterisk(consoleTimeoutMs)
  const plan = await planSetup(running, nodeConf, { boundAddress: status?.sipListen })
  const areTrunksRight = isHealthy && !(await hasWrongTrunkLamp(client, plan, nodeConf))
  const steps = describeNeededSteps(plan, nodeConf, { isHealthy, areTrunksRight })
  // A file that this user cannot write is no problem while no change is needed.
  const harmlessBlockers = steps.length === 0 ? plan.draft.blockers : []
  const blockers = plan.findings.blockers.filter((blocker) => !harmlessBlockers.includes(blocker))
  if (blockers.length > 0) return blockers

  const natProblems = isHealthy ? [] : await checkLoopback(plan.settings)
  if (natProblems.length > 0) return natProblems

  if (steps.length > 0) {
    const again = nodeConf.isSetUp ? ' again' : ''
    return [`"lampfield asterisk setup" must run${again}. Its plan: ${steps.join('. ')}.`]
  }

  if (status?.link !== 'refused') return []
  const logTail = await LogTail.open(plan.pbx, logLookbackBytes)
  return [
    ...logTail.findExcerpts([nodeConf.settings.sipListen.host]),
    ...plan.findings.possibleCauses,
  ]
}

/** A trunk that was added or removed since the setup matters only if another server has that device. */
async function hasWrongTrunkLamp(
  client: ApiClient,
  { settings: { trunk: planned = [] } }: SetupPlan,
  { settings: { trunk: listed = [] } }: NodeConf,
): Promise<boolean> {
  for (const device of [...planned, ...listed]) {
    if (planned.includes(device) && listed.includes(device)) continue
    const explanation = client.request('explain', {
      key: device,
      query: { channel: 'device_state' },
    })
    const entries = (await undefinedIfUnavailable(explanation))?.entries
    if (entries?.some(({ status, counted }) => counted && status !== 'self')) return true
  }
  return false
}

function describeNeededSteps(
  { draft, modulesToLoad }: SetupPlan,
  nodeConf: NodeConf,
  { isHealthy, areTrunksRight }: Readonly<Record<'isHealthy' | 'areTrunksRight', boolean>>,
): string[] {
  // If the link works, ignore Asterisk's SIP port when comparing the current and the planned
  // lampfield.conf. The node learns a new port from Asterisk, so a port change is no reason to run
  // the setup again. The setup also rewrites its lines in its own order.
  const essenceOf = (content = ''): string =>
    content
      .replace(/^(asterisk = \S+):\d+/m, '$1')
      .split(/\r?\n/)
      .filter((line) => line !== '' && !(areTrunksRight && line.startsWith('trunk = ')))
      .sort()
      .join('\n')
  const isNeeded = ({ file, before, after }: PlannedChange): boolean =>
    !isHealthy || file !== nodeConf.file || essenceOf(before) !== essenceOf(after)

  return [
    ...draft.changes.filter(isNeeded).map(({ file, reasons }) => `${file}: ${reasons.join('; ')}`),
    ...modulesToLoad.map((name) => `load ${name}`),
  ]
}
