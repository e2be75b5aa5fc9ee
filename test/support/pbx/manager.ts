import type { ChildProcess } from 'node:child_process'
import { until } from '../wait.ts'

/** A message of Asterisk's manager interface, by header. */
export type AmiMessage = Readonly<Record<string, string>>

/**
 * A connection with the manager interface: the quickest way to set and read states, and to see each
 * value that phones see.
 */
export class AmiClient {
  readonly #process: ChildProcess
  readonly #pendingActions = new Map<string, (message: AmiMessage) => void>()
  /** All events since the connection began. */
  readonly events: AmiMessage[] = []
  /** Called with each event as it is read. */
  onEvent: (event: AmiMessage) => void = () => {}
  #lastId = 0
  #unparsed = ''

  private constructor(process: ChildProcess) {
    this.#process = process
    process.stdout!.setEncoding('utf8').on('data', (chunk: string) => this.#read(chunk))
    process.stdin!.on('error', () => {})
  }

  /** `process` copies its input to Asterisk, and Asterisk's output to its own. */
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
    const answer = new Promise<AmiMessage>((resolve) => this.#pendingActions.set(id, resolve))
    this.#process.stdin!.write(`${lines.join('')}\r\n`)
    const { Response, Message } = await answer
    if (Response === 'Error') throw new Error(`${name}: ${Message}`)
    return answer
  }

  async command(command: string): Promise<string> {
    return (await this.action('Command', { Command: command }))['Output'] ?? ''
  }

  async get(variable: string): Promise<string> {
    return (await this.action('Getvar', { Variable: variable }))['Value'] ?? ''
  }

  /**
   * Resolves with a function that returns the states that phones have shown for a device since
   * then. An event can come after `DEVICE_STATE()` has its value, so the watch begins after the
   * event of the state that is `shown` now.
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
      const answer = this.#pendingActions.get(message['ActionID'] ?? '')
      if (message['Response'] !== undefined && answer !== undefined) {
        this.#pendingActions.delete(message['ActionID']!)
        answer(message)
      } else {
        this.onEvent(message)
        this.events.push(message)
      }
    }
  }
}
