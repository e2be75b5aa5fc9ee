/**
 * The two UDP addresses between which Asterisk and its node talk. Neither takes a port that another
 * program has or will want.
 */
import { isIPv6 } from 'node:net'
import { formatAddress, type Address, type AsteriskSettings } from '../../../asterisk/settings.ts'
import {
  formatLocation,
  sectionsOfType,
  findVariable,
  type Section,
} from '../inspect/asterisk-conf.ts'
import type { NodeConf } from '../inspect/node-conf.ts'
import type { Transport } from '../inspect/running-asterisk.ts'
import { probePort } from '../inspect/udp.ts'
import type { ConfigEditor } from './config-editor.ts'

/**
 * Where the node listens, if the port is free. Asterisk knows the node by this host, which no trunk
 * to a program on this machine has, and which needs no port: releases before 13.31, 16.8 and 17.2
 * cannot tell programs apart by their ports.
 */
const defaultListenAddress: Address = { host: '127.0.0.70', port: 5070 }
/**
 * Where the search for a free port begins: far from those that people give to SIP, and below those
 * of RTP.
 */
const firstFallbackPort = 5770

export interface TransportPlan {
  /** The transport that Asterisk must publish through, if it has a choice. */
  readonly transport?: string
  /** The section of a transport for the node alone, if Asterisk has no other. */
  readonly transportConf?: string
}

interface AsteriskAddressPlan extends TransportPlan {
  readonly asterisk: Address
}

/** `boundAddress` is where the node listens now, if it runs with a bridge. */
export async function planAddresses(
  editor: ConfigEditor,
  nodeConf: NodeConf,
  boundAddress: string | undefined,
): Promise<AsteriskAddressPlan & { readonly sipListen: Address }> {
  const planner = new AddressPlanner(editor, nodeConf, boundAddress)
  const transports = await planner.findUsableTransports()
  const sipListen = await planner.chooseNodeAddress()
  return { sipListen, ...(await planner.chooseAsteriskAddress(transports)) }
}

/** Whether the setup has added this transport. */
export const isOwnTransport = ({ name }: Transport, settings: AsteriskSettings): boolean =>
  name.startsWith(`${settings.name}-udp-`)

class AddressPlanner {
  /** The UDP transports in pjsip.conf. */
  readonly #configuredTransports: readonly (Transport & Pick<Section, 'location'>)[]
  /** The UDP transports that run. */
  readonly #runningTransports: readonly Transport[]
  /** The addresses that are in use, or will be. */
  readonly #reservedAddresses: Address[]

  constructor(
    readonly editor: ConfigEditor,
    readonly nodeConf: NodeConf,
    readonly boundAddress: string | undefined,
  ) {
    const { pbx } = editor
    this.#configuredTransports = sectionsOfType(pbx.readConf('pjsip.conf'), 'transport')
      .map((section) => ({ ...parseTransport(section), location: section.location }))
      .filter(isUdp)
    this.#runningTransports = pbx.running.transports.filter(isUdp)
    this.#reservedAddresses = [...this.#configuredTransports, ...this.#runningTransports]
  }

  /** The administrator's transports that run, or that the reload will start. */
  async findUsableTransports(): Promise<Transport[]> {
    const { settings } = this.nodeConf
    const usable = this.#runningTransports.filter(
      (transport) => !isOwnTransport(transport, settings),
    )

    for (const transport of this.#configuredTransports) {
      const { name, port, location } = transport
      const isRunning = this.#runningTransports.some((candidate) => candidate.name === name)
      if (isRunning || isOwnTransport(transport, settings)) continue

      const portState = await probePort(transport)
      if (portState === 'unavailable') continue
      if (portState === 'free' || this.boundAddress?.endsWith(`:${port}`) === true) {
        usable.push(transport)
      } else {
        this.#addBlocker(
          `The transport [${name}] at ${formatLocation(location)} does not run, because port ${port} is ` +
            'taken. At the next start it can take this port from chan_sip and its phones: ' +
            'remove the section, or give it another port with "bind".',
        )
      }
    }
    return usable
  }

  async chooseNodeAddress(): Promise<Address> {
    const source = this.nodeConf.manualSourceOf('sip_listen')
    const isSet = source !== undefined || this.nodeConf.isGenerated('sip_listen')
    let address = isSet ? this.nodeConf.settings.sipListen : defaultListenAddress

    if (!(await this.#isFree(address))) {
      const fallbackAddress = await this.#findFreePort(defaultListenAddress.host)
      if (source === undefined) {
        address = fallbackAddress
      } else {
        const remedy = `Remove sip_listen, or set it to ${formatAddress(fallbackAddress)}`
        this.#addBlocker(`${source}: port ${address.port} is taken. ${remedy}.`)
      }
    }
    this.#reservedAddresses.push(address)
    return address
  }

  async chooseAsteriskAddress(usable: readonly Transport[]): Promise<AsteriskAddressPlan> {
    const { settings } = this.nodeConf
    const source = this.nodeConf.manualSourceOf('asterisk')
    const best =
      source === undefined
        ? findPreferredTransport(usable)
        : findConfiguredTransport(usable, settings)
    if (best === undefined && source !== undefined) {
      const address = formatAddress(settings.asterisk)
      this.#addBlocker(
        `${source}: Asterisk has no UDP transport at ${address}. Remove this setting.`,
      )
    }
    if (best === undefined) return this.#addTransport()

    const localAddress = { host: best.host.replace('0.0.0.0', '127.0.0.1'), port: best.port }
    const asterisk = source === undefined ? localAddress : settings.asterisk
    const hasChoice = [...usable, ...this.#runningTransports].some(
      (other) => other !== best && isIPv6(other.host) === isIPv6(best.host),
    )
    return hasChoice ? { asterisk, transport: best.name } : { asterisk }
  }

  async #addTransport(): Promise<AsteriskAddressPlan> {
    // Asterisk calls phones through the first UDP transport in its files. In FreePBX that would be
    // this one, even after udp is enabled there.
    if (this.editor.pbx.isFreepbx) {
      this.#addBlocker(
        'Asterisk has no UDP transport for pjsip with an IPv4 address: in FreePBX, open ' +
          'Settings > Asterisk SIP Settings > SIP Settings [chan_pjsip], enable udp, apply ' +
          'the configuration, and restart Asterisk.',
      )
    }

    const { settings } = this.nodeConf
    const existing = this.#runningTransports.find((transport) =>
      isOwnTransport(transport, settings),
    )
    const { host, port } = existing ?? (await this.#findFreePort('127.0.0.1'))
    // A transport holds its port until Asterisk exits, so another port needs another name.
    const transport = `${settings.name}-udp-${port}`
    const transportConf = `
; Asterisk has no other UDP transport. When it gets one, run "lampfield asterisk setup" again: calls must not leave by this one.
[${transport}]
type=transport
protocol=udp
bind=${host}:${port}
`
    return { asterisk: { host, port }, transport, transportConf }
  }

  async #findFreePort(host: string): Promise<Address> {
    let port = firstFallbackPort
    while (!(await this.#isFree({ host, port }))) port += 1
    return { host, port }
  }

  async #isFree(address: Address): Promise<boolean> {
    const isReserved = this.#reservedAddresses.some(
      (other) => other.port === address.port && coversHost(other, address),
    )
    if (isReserved) return false
    return formatAddress(address) === this.boundAddress || (await probePort(address)) !== 'in-use'
  }

  #addBlocker(message: string): void {
    this.editor.findings.blockers.push(message)
  }
}

const isUdp = ({ protocol }: Transport): boolean => protocol === 'udp'

/** Whether a socket at the first address gets what is sent to the host of the second. */
const coversHost = (socket: Address, { host }: Address): boolean =>
  [host, '::', ...(isIPv6(host) ? [] : ['0.0.0.0'])].includes(socket.host)

/** The node listens on IPv4. A transport on loopback does not depend on a network interface. */
function findPreferredTransport(transports: readonly Transport[]): Transport | undefined {
  const ipv4Transports = transports.filter(({ host }) => !isIPv6(host))
  return ipv4Transports.find(({ host }) => /^(0\.0\.0\.0|127\.)/.test(host)) ?? ipv4Transports[0]
}

/** The transport that the administrator has named. The node learns another port from Asterisk. */
function findConfiguredTransport(
  transports: readonly Transport[],
  { asterisk }: AsteriskSettings,
): Transport | undefined {
  const matching = transports.filter((transport) => coversHost(transport, asterisk))
  return matching.find(({ port }) => port === asterisk.port) ?? matching[0]
}

function parseTransport(section: Section): Transport {
  const bind = findVariable(section, 'bind')?.value ?? '0.0.0.0'
  const [, host = bind, port = '5060'] =
    /^\[(.+)\](?::(\d+))?$/.exec(bind) ?? /^([^:]+):(\d+)$/.exec(bind) ?? []
  return {
    name: section.name,
    protocol: findVariable(section, 'protocol')?.value.toLowerCase() ?? 'udp',
    host,
    port: Number(port),
  }
}
