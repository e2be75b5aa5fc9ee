/**
 * Applies a plan to Asterisk and its node. Either states flow both ways afterwards, or all files
 * are as before.
 */
import { existsSync } from 'node:fs'
import { setTimeout } from 'node:timers/promises'
import type { BridgeStatus } from '../../../asterisk/bridge.ts'
import { addressText } from '../../../asterisk/settings.ts'
import type { ControlClient } from '../../../control/client/client.ts'
import { LampfieldError } from '../../../model/error.ts'
import { CommandError } from '../../command-error.ts'
import { Draft } from '../../files/draft.ts'
import type { Output } from '../../terminal.ts'
import { followLogs } from '../inspect/logs.ts'
import type { Plan } from '../plan/plan.ts'
import { asterisk, execute, isCut, shownName, survey } from '../inspect/running-asterisk.ts'
import type { Site } from '../plan/config-editor.ts'

/** A restarted node and a reloaded Asterisk know each other within some seconds. */
const connectMaxMs = 30_000
/**
 * Within this time the node has asked three times. An Asterisk that still refuses it will go on
 * doing so.
 */
const refusedMaxMs = 12_000
/** Where systemd does not run the node, a person restarts it. */
const byHandMaxMs = 60_000
/** systemd itself waits for 90 seconds. */
const systemdMaxMs = 100_000

const interrupted = 'The setup was interrupted.'
const signals = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const

export class Transaction {
  readonly #site: Site
  readonly #client: ControlClient
  readonly #stdout: Output
  readonly #interrupt = new AbortController()
  /** Who starts and stops the node. Known after the first try. */
  #keeper: 'systemd' | 'person' | undefined

  constructor(site: Site, client: ControlClient, stdout: Output) {
    this.#site = site
    this.#client = client
    this.#stdout = stdout
  }

  /**
   * Connects Asterisk with its node. Resolves with the causes of a failure, after it has restored
   * everything.
   */
  async connect(plan: Plan): Promise<string[]> {
    const { host } = plan.settings.sipListen
    const quote = await followLogs(this.#site, 0)
    const held = (await this.#status().catch(() => undefined))?.sipListen
    return this.#guarded(async () => {
      // The node can hold a port that a transport of Asterisk waits for.
      if (held !== undefined && held !== addressText(plan.settings.sipListen)) {
        await this.#systemctl('stop')
      }
      this.#site.draft.apply()
      for (const module of plan.modules) await asterisk(`module load ${module}`)
      await this.#reload()
      let causes: readonly string[] = await this.#losses(plan)
      if (causes.length === 0) {
        this.#interrupt.signal.throwIfAborted()
        await this.#systemctl('restart')
        causes = await this.#waitForStates(plan)
      }
      // Asterisk keeps an endpoint whose section has a wrong line, but only until it ends.
      const retained = quote(
        this.#site.running.endpoints.map(
          (name) => `object of type 'endpoint' with id '${name}${isCut(name) ? '' : "' from"}`,
        ),
      )
      if (retained.length > 0) {
        return [
          'An endpoint would be gone after a restart of Asterisk: correct its section.',
          ...retained,
          ...quote(['at line']),
        ]
      }
      if (causes.length === 0) return []
      const quotes = quote([plan.settings.name, host, 'pjsip.conf', ...plan.modules])
      return [...causes, ...quotes, ...this.#site.suspects]
    })
  }

  /** Applies the plan of `--undo`. Resolves like `connect`. */
  disconnect(): Promise<string[]> {
    return this.#guarded(async () => {
      // When it stops, it withdraws the states of other servers from Asterisk, which must still
      // listen.
      await this.#systemctl('stop')
      if (!(await this.#becomesTrue(async () => !(await this.#nodeRuns())))) {
        return ['The node still runs.']
      }
      this.#site.draft.apply()
      await this.#reload()
      await this.#systemctl('start')
      return []
    })
  }

  /**
   * Runs steps that resolve with the causes of their failure. An error or Ctrl-C is such a cause
   * too.
   */
  async #guarded(steps: () => Promise<string[]>): Promise<string[]> {
    const nodeRan = await this.#nodeRuns()
    const interrupt = (): void => this.#interrupt.abort()
    const restore = (): void => this.#site.draft.restore()
    for (const signal of signals) process.on(signal, interrupt)
    // The program ends at once when its terminal is gone.
    process.on('exit', restore)
    try {
      const causes = await steps().catch((error: Error) => [
        this.#interrupt.signal.aborted ? interrupted : error.message,
      ])
      if (causes.length > 0) {
        await this.#rollBack(nodeRan, (error) => void causes.push(error.message))
      } else this.#site.draft.commit()
      return causes
    } finally {
      process.off('exit', restore)
      for (const signal of signals) process.off(signal, interrupt)
    }
  }

  /** The files are restored also if Asterisk or systemd do not answer. */
  async #rollBack(nodeRan: boolean, failed: (error: Error) => void): Promise<void> {
    const keeper = this.#keeper
    if (keeper === 'systemd') await this.#systemctl('stop').catch(failed)
    try {
      this.#site.draft.restore()
    } catch (cause) {
      const remedy = 'Remove the cause, and run the setup again, or with --undo'
      throw new CommandError(
        `The setup failed, and cannot restore all files: ${(cause as Error).message}. ${remedy}.`,
        { cause },
      )
    }
    await this.#reload().catch(failed)
    if (keeper === 'systemd' && nodeRan) await this.#systemctl('start').catch(failed)
  }

  /**
   * Reloads only what the setup writes to, since other files can have changes that are not meant to
   * count yet.
   */
  async #reload(): Promise<void> {
    const site = this.#site
    const files = site.draft.changes.map(({ file }) => file)
    if (site.conf('acl.conf').files.some((file) => files.includes(file))) await reload('acl')
    const dialplan = site.partOf('extensions.conf')
    if (existsSync(dialplan) || files.includes(dialplan)) await asterisk('dialplan reload')
    // Asterisk keeps the objects of a file that is gone, but not those of an empty one.
    const empty = new Draft()
    for (const file of files) {
      if (file.startsWith(site.at('/')) && !existsSync(file)) {
        empty.write(file, '', 'for the reload')
      }
    }
    try {
      empty.apply()
      for (const module of [
        'res_pjsip.so',
        'res_pjsip_outbound_publish.so',
        'res_pjsip_publish_asterisk.so',
      ]) {
        await reload(module)
      }
    } finally {
      empty.restore()
    }
  }

  /** What Asterisk lacks after the reload. */
  async #losses({ settings, modules }: Plan): Promise<string[]> {
    const before = this.#site.running
    const now = await survey()
    const endpoints = new Set(now.endpoints)
    const isOwn = (name: string): boolean => name.startsWith(`${settings.name}-udp-`)
    const failed = modules.find((module) => !now.modules.has(module))
    if (failed !== undefined) return [`Asterisk cannot load ${failed}.`]
    const lost = [
      ...[...new Set([...before.endpoints, shownName(settings.name)])]
        .filter((name) => !endpoints.has(name))
        .map((name) => `the endpoint ${name}`),
      ...before.transports
        .filter(
          ({ name }) =>
            !isOwn(name) && !now.transports.some((transport) => transport.name === name),
        )
        .map(({ name }) => `the transport ${name}`),
    ]
    if (lost.length === 0) return []
    return [
      `Asterisk has not loaded ${lost.slice(0, 5).join(', ')}. If sorcery.conf has changed since it started, restart Asterisk.`,
    ]
  }

  /**
   * Waits until a state has gone from the node to Asterisk and back. Resolves with the problems if
   * none does.
   */
  async #waitForStates({ settings }: Plan): Promise<readonly string[]> {
    let problems: readonly string[] = []
    const refusedUntilMs = Date.now() + refusedMaxMs
    await this.#becomesTrue(async () => {
      const status = await this.#status().catch((error: Error) => error)
      if (status instanceof Error) problems = [status.message]
      else if (status.sipListen !== addressText(settings.sipListen)) {
        problems = ['The node runs with another configuration.']
      } else if (status.problems.length === 0) {
        problems = status.roundTrip ? [] : ['Asterisk has not reported its states.']
      } else {
        problems = status.problems
        return (
          status.link === 'refused' && this.#keeper === 'systemd' && Date.now() > refusedUntilMs
        )
      }
      return problems.length === 0
    })
    return problems
  }

  #status(): Promise<BridgeStatus> {
    return this.#client.asterisk<BridgeStatus>()
  }

  #nodeRuns(): Promise<boolean> {
    return this.#client.node().then(
      () => true,
      () => false,
    )
  }

  async #systemctl(verb: 'start' | 'stop' | 'restart'): Promise<void> {
    const { code, isLate, output } = await execute('systemctl', [verb, 'lampfield'], systemdMaxMs)
    // 5: there is no such service.
    const hasNoService =
      (code === null && !isLate) ||
      code === 5 ||
      /not been booted with systemd|connect to .*bus/i.test(output)
    this.#keeper = hasNoService ? 'person' : 'systemd'
    if (hasNoService) {
      this.#stdout.write(
        `systemd does not run the node. Please ${verb} the node yourself, within a minute.\n`,
      )
    } else if (code !== 0) {
      const remedy = 'This command shows the reason: journalctl --unit lampfield --lines 20'
      throw new LampfieldError('not-running', `"systemctl ${verb} lampfield" failed. ${remedy}`)
    }
  }

  #becomesTrue(condition: () => Promise<boolean>): Promise<boolean> {
    return becomesTrue(this.#keeper === 'person' ? byHandMaxMs : connectMaxMs, async () => {
      this.#interrupt.signal.throwIfAborted()
      return condition()
    })
  }
}

/** Asterisk does one reload at a time, and refuses a second one. */
async function reload(module: string): Promise<void> {
  await becomesTrue(
    connectMaxMs,
    async () => !(await asterisk(`module reload ${module}`)).includes('in progress'),
  )
}

/** Asks again and again. Resolves with false if it takes too long. */
export async function becomesTrue(
  maxMs: number,
  condition: () => Promise<boolean>,
): Promise<boolean> {
  for (const endMs = Date.now() + maxMs; Date.now() < endMs; await setTimeout(250)) {
    if (await condition()) return true
  }
  return false
}
