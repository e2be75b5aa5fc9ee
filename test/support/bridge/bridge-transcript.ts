/**
 * Records what a bridge and its Asterisk tell each other about devices, and what the bridge decides.
 * Times, responses, retransmissions, probes and the link of mailboxes are left out, so that a change
 * of timing rarely changes a transcript.
 */
import { markerIdOf } from '../../../src/pbx/bridge/link/marker.ts'
import { parseStateMessage, type StateMessage } from '../../../src/pbx/bridge/link/state-message.ts'
import type { VirtualSite } from './virtual-site.ts'

const labelWidth = 18

export class BridgeTranscript {
  readonly #lines: string[]
  /** The requests that the node has sent, by which a retransmission is recognised. */
  readonly #requests = new Set<string>()
  #isLosingReports = false

  constructor(
    title: string,
    private readonly site: VirtualSite,
  ) {
    this.#lines = [
      `# ${title}`,
      '# "npm run manual" records this file, without responses, retransmissions, probes and mailboxes.',
    ]
    site.onDebug = (line) => this.#onDebug(line)
    site.onEffect = (effect) => this.#onEffect(effect)
    site.onDatagram = (text) => this.#addRequest('Asterisk -> node', text)
    site.asterisk.failsToSend = ({ device, state }) => {
      const report = `${String(device)} = ${String(state)}`
      if (this.#isLosingReports) this.#add('Asterisk', `cannot send ${report}`)
      return this.#isLosingReports
    }
  }

  comment(...lines: string[]): void {
    this.#lines.push('', ...lines.map((line) => `# ${line}`))
  }

  /** Makes a change that Asterisk fails to report. */
  loseReportOf(change: () => void): void {
    this.#isLosingReports = true
    change()
    this.#isLosingReports = false
  }

  format(): string {
    return `${this.#lines.join('\n')}\n`
  }

  #onDebug(line: string): void {
    const [, state] = /the link for asterisk-devicestate is (.+)/.exec(line) ?? []
    if (state !== undefined) this.#add('node', `the link is ${state}`)

    const [, verdict] = /^asterisk: report (.+)/.exec(line) ?? []
    if (verdict !== undefined) this.#add('node', `classifies ${verdict.replaceAll('"', '')}`)
  }

  #onEffect(effect: string): void {
    if (effect.startsWith('send ')) return this.#addRequest('node -> Asterisk', effect.slice(5))

    const [, method, args] = /^(set|cleanUp) (.+)/.exec(effect) ?? []
    if (method === undefined) return
    const [, device, state] = JSON.parse(args!)
    this.#add('node -> cluster', method === 'set' ? `${device} = ${state}` : `withdraws ${device}`)
  }

  #addRequest(label: string, text: string): void {
    const isDevicePublish = /^PUBLISH [^]*^event: asterisk-devicestate/im.test(text)
    const [, body] = text.split('\r\n\r\n')
    const message = isDevicePublish && body ? parseStateMessage(body) : undefined
    if (message === undefined || this.#requests.has(text)) return

    this.#requests.add(text)
    this.#add(label, `PUBLISH ${this.#describe(message)}`)
  }

  #describe(message: StateMessage): string {
    if (message.type !== 'devicestate') return 'a request for all states'

    const markerId = markerIdOf(message)
    if (markerId !== undefined) return markerId === 0 ? 'the handshake' : 'a marker'

    const origin = message.eid === this.site.asterisk.eid ? '' : ', from another server'
    return `${message.device} = ${message.state}${origin}`
  }

  #add(label: string, text: string): void {
    this.#lines.push(label.padEnd(labelWidth) + text)
  }
}
