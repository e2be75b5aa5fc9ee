/** One server of the demo: the daemon in a process of its own, behind a firewall. */
import { spawn, type ChildProcess } from 'node:child_process'
import { basename, join } from 'node:path'
import { ControlClient } from '../../control/client/client.ts'
import { firewallUrl, type FirewallRules } from './firewall.ts'

export class DemoServer {
  readonly client: ControlClient
  #process: ChildProcess | undefined
  #rules: FirewallRules

  /** All servers share `directory`, which has the cluster key in the file `key`. */
  constructor(
    readonly name: string,
    private readonly directory: string,
    pagePort?: number,
  ) {
    this.client = new ControlClient(join(directory, name))
    this.#rules = { isBlocking: false, pagePort }
  }

  get isStarted(): boolean {
    return this.#process !== undefined
  }

  get isPartitioned(): boolean {
    return this.#rules.isBlocking
  }

  get pageUrl(): string {
    return `http://127.0.0.1:${this.#rules.pagePort}/`
  }

  start(): void {
    const { pagePort } = this.#rules
    const flags = {
      '--config': '/dev/null',
      '--listen': '127.0.0.1:0',
      '--name': this.name,
      '--data-dir': this.client.dataDirectory,
      '--cluster': basename(this.directory),
      '--key-file': join(this.directory, 'key'),
      ...(pagePort !== undefined && { '--http': String(pagePort), '--page-url': this.pageUrl }),
    }
    const program = [...process.execArgv, '--import', firewallUrl, process.argv[1] ?? '']
    // Settings of the user's own node must not matter here.
    const env = Object.entries(process.env).filter(([name]) => !name.startsWith('LAMPFIELD_'))

    this.#process = spawn(
      process.execPath,
      [...program, 'start', ...Object.entries(flags).flat()],
      {
        env: Object.fromEntries(env),
        stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
      },
    )
    this.#sendRules()
  }

  kill(): void {
    this.#process?.kill('SIGKILL')
    this.#process = undefined
  }

  /** Separates this server from all others. It keeps running. */
  partition(): void {
    this.#rules = { ...this.#rules, isBlocking: true }
    this.#sendRules()
  }

  heal(): void {
    this.#rules = { ...this.#rules, isBlocking: false }
    this.#sendRules()
  }

  #sendRules(): void {
    // The step that waits for a crashed node reports the failure.
    this.#process?.send(this.#rules, () => {})
  }
}
