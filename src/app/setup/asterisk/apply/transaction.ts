/**
 * Applies the configuration changes that `lampfield asterisk setup` or its `--undo` has planned, as
 * a transaction: writes the files, reloads Asterisk and restarts the node. If a step fails, or if
 * device states do not flow in both directions after a setup, the original files are restored.
 */
import { formatAddress } from '../../../../pbx/bridge/settings.ts'
import type { ApiClient } from '../../../api/client/client.ts'
import { LampfieldError } from '../../../../engine/model/error.ts'
import { CommandError } from '../../../user-io/command-error.ts'
import { runAsteriskCommand } from '../../subprocess.ts'
import { controlUnit, type UnitVerb } from '../../systemctl.ts'
import type { Output } from '../../../user-io/terminal.ts'
import { pollUntil } from '../../wait.ts'
import { checkLoopback } from '../check/loopback.ts'
import { LogTail } from '../inspect/logs.ts'
import { isNodeRunning, readBoundAddress } from '../inspect/running-node.ts'
import type { SetupPlan } from '../plan/plan.ts'
import { verifyEndpointSections, verifyLoaded } from '../verify/loaded.ts'
import { verifyRoundTrip, type RoundTripTimeouts } from '../verify/round-trip.ts'
import { reloadAsterisk } from './reload.ts'

/**
 * How long to wait for the node to connect to Asterisk after a restart by systemd. Connecting
 * normally takes a few seconds. If Asterisk rejects the node's requests, the wait ends after
 * `refusalTimeoutMs`, which is enough for three attempts.
 */
const systemdTimeouts: RoundTripTimeouts = { timeoutMs: 30_000, refusalTimeoutMs: 12_000 }
/**
 * How long to wait for the node to connect to Asterisk when the administrator restarts the node by
 * hand. Rejected SIP requests do not shorten the wait, because they may come from the old node
 * process, which still has the old settings.
 */
const manualRestartTimeouts: RoundTripTimeouts = { timeoutMs: 60_000, refusalTimeoutMs: 60_000 }

const interruptSignals = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const

/**
 * The reasons why the setup's file changes were rolled back. An empty list means that they were
 * committed.
 */
type Problems = readonly string[]

/**
 * Applies the file changes that `lampfield asterisk setup` has planned, and rolls them back if any
 * step fails or is interrupted.
 */
export class SetupTransaction {
  /**
   * Who starts and stops the node: systemd, or the administrator by hand. The value is `unknown`
   * until the setup first tries `systemctl`.
   */
  #nodeManager: 'unknown' | 'systemd' | 'administrator' = 'unknown'
  readonly #interruptController = new AbortController()

  constructor(
    private readonly plan: SetupPlan,
    private readonly client: ApiClient,
    private readonly stdout: Output,
  ) {}

  /**
   * Connects Asterisk to the node by applying a plan from `planSetup`, and verifies that states
   * flow.
   */
  async connect(): Promise<Problems> {
    const { pbx, settings, modulesToLoad, findings } = this.plan
    const logTail = await LogTail.open(pbx)

    return this.#commitOrRollBack(async () => {
      await this.#releaseOldPort()
      await this.#applyToAsterisk()

      const loadProblems = await verifyLoaded(this.plan)
      const problems = loadProblems.length > 0 ? loadProblems : await this.#restartNode()
      const sectionProblems = verifyEndpointSections(this.plan, logTail)
      if (sectionProblems.length > 0) return sectionProblems
      if (problems.length === 0) return []

      const logExcerpts = logTail.findExcerpts([
        settings.name,
        settings.sipListen.host,
        'pjsip.conf',
        ...modulesToLoad,
      ])
      return [
        ...problems,
        ...logExcerpts,
        ...(await checkLoopback(settings)),
        ...findings.possibleCauses,
      ]
    })
  }

  /** Disconnects Asterisk from the node by applying a plan from `planUndo`. */
  disconnect(): Promise<Problems> {
    return this.#commitOrRollBack(async () => {
      // Stop the node before reconfiguring Asterisk. While shutting down, the node tells Asterisk
      // to clear the states of other servers' devices, and Asterisk must still accept those
      // messages.
      await this.#controlNode('stop')
      const hasStopped = await pollUntil(
        async () => !(await isNodeRunning(this.client)),
        this.#timeouts.timeoutMs,
        this.#interruptController.signal,
      )
      if (!hasStopped) return ['The node is still running.']

      await this.#applyToAsterisk()
      await this.#controlNode('start')
      return []
    })
  }

  get #timeouts(): RoundTripTimeouts {
    return this.#nodeManager === 'administrator' ? manualRestartTimeouts : systemdTimeouts
  }

  async #controlNode(verb: UnitVerb): Promise<void> {
    // Assume that systemd manages the node before running `systemctl`. If `controlUnit` then
    // throws, the command has reached systemd, so the rollback must use systemd too.
    this.#nodeManager = 'systemd'
    if (await controlUnit(verb)) return

    this.#nodeManager = 'administrator'
    this.stdout.write(
      `systemd does not run the node. Please ${verb} the node yourself, within a minute.\n`,
    )
  }

  /**
   * Stops the node if the setup is about to change the node's SIP address. This frees the node's
   * old port, which an Asterisk transport may need to bind when PJSIP is reloaded.
   */
  async #releaseOldPort(): Promise<void> {
    const boundAddress = await readBoundAddress(this.client)
    const plannedAddress = formatAddress(this.plan.settings.sipListen)
    if (boundAddress !== undefined && boundAddress !== plannedAddress) {
      await this.#controlNode('stop')
    }
  }

  async #applyToAsterisk(): Promise<void> {
    const { draft, modulesToLoad } = this.plan
    draft.apply()
    for (const module of modulesToLoad) await runAsteriskCommand(`module load ${module}`)
    await reloadAsterisk(this.plan)
  }

  async #restartNode(): Promise<Problems> {
    const { signal } = this.#interruptController
    signal.throwIfAborted()
    await this.#controlNode('restart')
    return verifyRoundTrip(this.client, this.plan.settings, this.#timeouts, signal)
  }

  /**
   * Runs `steps` and commits the file changes. Rolls back instead if the steps return problems,
   * throw, or are interrupted by Ctrl-C.
   */
  async #commitOrRollBack(steps: () => Promise<Problems>): Promise<Problems> {
    const { draft } = this.plan
    const wasNodeRunning = await isNodeRunning(this.client)
    const interrupt = (): void => this.#interruptController.abort()
    const restore = (): void => draft.restore()
    for (const signal of interruptSignals) process.on(signal, interrupt)
    // Also restore the files on exit, because the CLI exits immediately if its terminal disappears.
    process.on('exit', restore)

    try {
      const problems = await steps().catch((error: Error) => [
        this.#interruptController.signal.aborted
          ? 'The setup was interrupted.'
          : describeError(error),
      ])
      if (problems.length > 0) return [...problems, ...(await this.#rollBack({ wasNodeRunning }))]

      draft.commit()
      return []
    } finally {
      process.off('exit', restore)
      for (const signal of interruptSignals) process.off(signal, interrupt)
    }
  }

  /**
   * Restores the configuration files and reloads Asterisk. If the setup has controlled the node
   * through systemd, the node is stopped for the rollback, and started again if it was running
   * before. Failures of Asterisk or systemd do not stop the rollback, and are returned as messages.
   */
  async #rollBack({ wasNodeRunning }: { readonly wasNodeRunning: boolean }): Promise<Problems> {
    const failures: string[] = []
    const recordFailure = (error: Error): void => void failures.push(describeError(error))
    const hasSystemd = this.#nodeManager === 'systemd'

    if (hasSystemd) await this.#controlNode('stop').catch(recordFailure)
    this.#restoreFiles()
    await reloadAsterisk(this.plan).catch(recordFailure)
    if (hasSystemd && wasNodeRunning) await this.#controlNode('start').catch(recordFailure)
    return failures
  }

  #restoreFiles(): void {
    try {
      this.plan.draft.restore()
    } catch (cause) {
      const remedy = 'Fix the cause, and run the setup again, or with --undo'
      throw new CommandError(
        `The setup failed, and cannot restore all files: ${(cause as Error).message}. ${remedy}.`,
        { cause },
      )
    }
  }
}

/**
 * Returns the message of an expected error. Any other error is a bug, so its stack trace is
 * returned.
 */
function describeError(error: Error): string {
  const isExpected =
    error instanceof CommandError || error instanceof LampfieldError || 'syscall' in error
  return isExpected ? error.message : (error.stack ?? error.message)
}
