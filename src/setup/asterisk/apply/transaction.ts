/**
 * Applies a plan to Asterisk and its node, verifies the result, and commits or rolls back. Either
 * states flow both ways afterwards, or all files are as before.
 */
import { formatAddress } from '../../../asterisk/settings.ts'
import type { ApiClient } from '../../../api/client/client.ts'
import { LampfieldError } from '../../../model/error.ts'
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

/** A restarted node connects within some seconds. After `refusedMs` it has tried three times. */
const systemdTimeouts: RoundTripTimeouts = { timeoutMs: 30_000, refusalTimeoutMs: 12_000 }
/** Until a person has restarted the node, a refusal can be that of the old one. */
const manualRestartTimeouts: RoundTripTimeouts = { timeoutMs: 60_000, refusalTimeoutMs: 60_000 }

const interruptSignals = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const

/** Why a transaction was rolled back. Empty if it was committed. */
type Problems = readonly string[]

export class SetupTransaction {
  /** Who starts and stops the node. The first command shows it. */
  #nodeManager: 'unknown' | 'systemd' | 'administrator' = 'unknown'
  readonly #interruptController = new AbortController()

  constructor(
    private readonly plan: SetupPlan,
    private readonly client: ApiClient,
    private readonly stdout: Output,
  ) {}

  /** Applies the plan of `planSetup`. */
  async connect(): Promise<Problems> {
    const { pbx, settings, modules, findings } = this.plan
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
        ...modules,
      ])
      return [
        ...problems,
        ...logExcerpts,
        ...(await checkLoopback(settings)),
        ...findings.possibleCauses,
      ]
    })
  }

  /** Applies the plan of `planUndo`. */
  disconnect(): Promise<Problems> {
    return this.#commitOrRollBack(async () => {
      // A stopping node withdraws the states of other servers, so Asterisk must still accept it.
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
    // A command that throws has reached systemd, and so must the rollback.
    this.#nodeManager = 'systemd'
    if (await controlUnit(verb)) return

    this.#nodeManager = 'administrator'
    this.stdout.write(
      `systemd does not run the node. Please ${verb} the node yourself, within a minute.\n`,
    )
  }

  /** The node can hold a port that a transport of Asterisk needs. */
  async #releaseOldPort(): Promise<void> {
    const boundAddress = await readBoundAddress(this.client)
    const plannedAddress = formatAddress(this.plan.settings.sipListen)
    if (boundAddress !== undefined && boundAddress !== plannedAddress) {
      await this.#controlNode('stop')
    }
  }

  async #applyToAsterisk(): Promise<void> {
    const { draft, modules } = this.plan
    draft.apply()
    for (const module of modules) await runAsteriskCommand(`module load ${module}`)
    await reloadAsterisk(this.plan)
  }

  async #restartNode(): Promise<Problems> {
    const { signal } = this.#interruptController
    signal.throwIfAborted()
    await this.#controlNode('restart')
    return verifyRoundTrip(this.client, this.plan.settings, this.#timeouts, signal)
  }

  /** Rolls back if the steps return problems or throw, and on Ctrl-C. */
  async #commitOrRollBack(steps: () => Promise<Problems>): Promise<Problems> {
    const { draft } = this.plan
    const wasNodeRunning = await isNodeRunning(this.client)
    const interrupt = (): void => this.#interruptController.abort()
    const restore = (): void => draft.restore()
    for (const signal of interruptSignals) process.on(signal, interrupt)
    // The program exits at once when its terminal is gone.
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

  /** Restores the files even if Asterisk or systemd fail. Returns their failures. */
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
      const remedy = 'Remove the cause, and run the setup again, or with --undo'
      throw new CommandError(
        `The setup failed, and cannot restore all files: ${(cause as Error).message}. ${remedy}.`,
        { cause },
      )
    }
  }
}

/** An unexpected error is a bug, and is printed with its stack. */
function describeError(error: Error): string {
  const isExpected =
    error instanceof CommandError || error instanceof LampfieldError || 'syscall' in error
  return isExpected ? error.message : (error.stack ?? error.message)
}
