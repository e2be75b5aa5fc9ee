import type { ChildProcess } from 'node:child_process'
import { until } from '../wait.ts'

/** A message of the Asterisk Manager Interface (AMI), as a map from header to value. */
export type AmiMessage = Readonly<Record<string, string>>

/**
 * A client for the Asterisk Manager Interface (AMI). It is the fastest way to set and read states,
 * and to observe every state change that phones would see.
 */
export class AmiClient {
  readonly #process: ChildProcess
  readonly #pendingActions = new Map<string, (message: AmiMessage) => void>()
  /** All events received since the client connected. */
  readonly events: AmiMessage[] = []
  /** Called with each event as soon as it is received. */
  onEvent: (event: AmiMessage) => void = () => {}
  #lastId = 0
  #unparsed = ''

  private constructor(process: ChildProcess) {
    this.#process = process
    process.stdout!.setEncoding('utf8').on('data', (chunk: string) => this.#read(chunk))
    process.stdin!.on('error', () => {})
  }

  /** Logs in through `process`, whose standard input and output must be relayed to the AMI port. */
  static async connect(process: ChildProcess): Promise<AmiClient> {
    const manager = new AmiClient(process)
    await manager.action('Login', { Username: 'test', Secret: 'test' })
    return manager
  }

  async action(name: string, headers: AmiMessage = {}): Promise<AmiMessage> {
    const id = String((this.#lastId += 1))
    const lines = Object.entries({ Action: name, ActionID: id, ...headers }).map(
      ([header, value]) => `${header}: ${value}\r\n`,
    )
    const response = new Promise<AmiMessage>((resolve) => this.#pendingActions.set(id, resolve))
    this.#process.stdin!.write(`${lines.join('')}\r\n`)
    const { Response, Message } = await response
    if (Response === 'Error') throw new Error(`${name}: ${Message}`)
    return response
  }

  async command(command: string): Promise<string> {
    return (await this.action('Command', { Command: command }))['Output'] ?? ''
  }

  async get(variable: string): Promise<string> {
    return (await this.action('Getvar', { Variable: variable }))['Value'] ?? ''
  }

  /**
   * Starts watching a device, and returns a function that lists its state changes since then.
   *
   * An event can arrive after `DEVICE_STATE()` already returns the new value. Pass the current
   * state as `shown` to wait for its event first, so that it is not counted as a change.
   */
  async watch(device: string, shown?: string): Promise<() => string[]> {
    const states = (): string[] =>
      this.events.flatMap((event) =>
        event['Event'] === 'DeviceStateChange' && event['Device'] === device
          ? [event['State']!]
          : [],
      )
    if (shown !== undefined) await until(() => states().at(-1) === shown)
    const startIndex = states().length
    return () => states().slice(startIndex)
  }

  #read(chunk: string): void {
    const messages = (this.#unparsed + chunk).split('\r\n\r\n')
    this.#unparsed = messages.pop()!
    for (const text of messages) {
      const message: Record<string, string> = {}
      for (const line of text.split('\r\n')) {
        const [, header = '', value = ''] = /^([^:]+): ?(.*)$/.exec(line) ?? []
        message[header] =
          header === 'Output' && message[header] !== undefined
            ? `${message[header]}\n${value}`
            : value
      }
      const resolve = this.#pendingActions.get(message['ActionID'] ?? '')
      if (message['Response'] !== undefined && resolve !== undefined) {
        this.#pendingActions.delete(message['ActionID']!)
        resolve(message)
      } else {
        this.onEvent(message)
        this.events.push(message)
      }
    }
  }
}
