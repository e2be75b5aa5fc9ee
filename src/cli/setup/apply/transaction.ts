/**
 * Applies a plan to Asterisk and its node, verifies the result, and commits or rolls back. Either
 * states flow both ways afterwards, or all files are as before.
 */
import { addressText } from '../../../asterisk/settings.ts'
import type { ControlClient } from '../../../control/client/client.ts'
import { LampfieldError } from '../../../model/error.ts'
import { CommandError } from '../../command-error.ts'
import { runConsole } from '../../programs.ts'
import { controlUnit, type UnitVerb } from '../../systemctl.ts'
import type { Output } from '../../terminal.ts'
import { pollUntil } from '../../wait.ts'
import { checkLoopback } from '../check/loopback.ts'
import { LogTail } from '../inspect/logs.ts'
import { isNodeRunning, readBoundAddress } from '../inspect/running-node.ts'
import type { Plan } from '../plan/plan.ts'
import { verifyEndpointSections, verifyLoaded } from '../verify/loaded.ts'
import { verifyRoundTrip, type Timeouts } from '../verify/round-trip.ts'
import { reloadAsterisk } from './reload.ts'

/** A restarted node connects within some seconds. After `refusedMs` it has tried three times. */
const withSystemd: Timeouts = { timeoutMs: 30_000, refusedMs: 12_000 }
/** Until a person has restarted the node, a refusal can be that of the old one. */
const byHand: Timeouts = { timeoutMs: 60_000, refusedMs: 60_000 }

const signals = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const

/** Why a transaction was rolled back. Empty if it was committed. */
type Problems = readonly string[]

export class Transaction {
  /** Who starts and stops the node. The first command shows it. */
  #manager: 'unknown' | 'systemd' | 'administrator' = 'unknown'
  readonly #interrupt = new AbortController()

  constructor(
    private readonly plan: Plan,
    private readonly client: ControlClient,
    private readonly stdout: Output,
  ) {}

  /** Applies the plan of `planSetup`. */
  async connect(): Promise<Problems> {
    const { pbx, settings, modules, findings } = this.plan
    const log = await LogTail.open(pbx)

    return this.#commitOrRollBack(async () => {
      await this.#releaseOldPort()
      await this.#applyToAsterisk()

      const missing = await verifyLoaded(this.plan)
      const problems = missing.length > 0 ? missing : await this.#restartNode()
      const wrongSections = verifyEndpointSections(this.plan, log)
      if (wrongSections.length > 0) return wrongSections
      if (problems.length === 0) return []

      const quotes = log.quote([settings.name, settings.sipListen.host, 'pjsip.conf', ...modules])
      return [...problems, ...quotes, ...(await checkLoopback(settings)), ...findings.suspects]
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
        this.#interrupt.signal,
      )
      if (!hasStopped) return ['The node is still running.']

      await this.#applyToAsterisk()
      await this.#controlNode('start')
      return []
    })
  }

  get #timeouts(): Timeouts {
    return this.#manager === 'administrator' ? byHand : withSystemd
  }

  async #controlNode(verb: UnitVerb): Promise<void> {
    // A command that throws has reached systemd, and so must the rollback.
    this.#manager = 'systemd'
    if (await controlUnit(verb)) return

    this.#manager = 'administrator'
    this.stdout.write(
      `systemd does not run the node. Please ${verb} the node yourself, within a minute.\n`,
    )
  }

  /** The node can hold a port that a transport of Asterisk needs. */
  async #releaseOldPort(): Promise<void> {
    const bound = await readBoundAddress(this.client)
    const planned = addressText(this.plan.settings.sipListen)
    if (bound !== undefined && bound !== planned) await this.#controlNode('stop')
  }

  async #applyToAsterisk(): Promise<void> {
    const { draft, modules } = this.plan
    draft.apply()
    for (const module of modules) await runConsole(`module load ${module}`)
    await reloadAsterisk(this.plan)
  }

  async #restartNode(): Promise<Problems> {
    const { signal } = this.#interrupt
    signal.throwIfAborted()
    await this.#controlNode('restart')
    return verifyRoundTrip(this.client, this.plan.settings, this.#timeouts, signal)
  }

  /** Rolls back if the steps return problems or throw, and on Ctrl-C. */
  async #commitOrRollBack(steps: () => Promise<Problems>): Promise<Problems> {
    const { draft } = this.plan
    const wasNodeRunning = await isNodeRunning(this.client)
    const interrupt = (): void => this.#interrupt.abort()
    const restore = (): void => draft.restore()
    for (const signal of signals) process.on(signal, interrupt)
    // The program exits at once when its terminal is gone.
    process.on('exit', restore)

    try {
      const problems = await steps().catch((error: Error) => [
        this.#interrupt.signal.aborted ? 'The setup was interrupted.' : describeError(error),
      ])
      if (problems.length > 0) return [...problems, ...(await this.#rollBack({ wasNodeRunning }))]

      draft.commit()
      return []
    } finally {
      process.off('exit', restore)
      for (const signal of signals) process.off(signal, interrupt)
    }
  }

  /** Restores the files even if Asterisk or systemd fail. Returns their failures. */
  async #rollBack({ wasNodeRunning }: { readonly wasNodeRunning: boolean }): Promise<Problems> {
    const failures: string[] = []
    const record = (error: Error): void => void failures.push(describeError(error))
    const hasSystemd = this.#manager === 'systemd'

    if (hasSystemd) await this.#controlNode('stop').catch(record)
    this.#restoreFiles()
    await reloadAsterisk(this.plan).catch(record)
    if (hasSystemd && wasNodeRunning) await this.#controlNode('start').catch(record)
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
