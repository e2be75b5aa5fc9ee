/**
 * Chooses the two UDP addresses over which Asterisk and the Lampfield node exchange SIP messages,
 * as part of `lampfield asterisk setup`. The node gets a port that is neither in use nor configured
 * for a PJSIP transport. Asterisk uses an existing UDP transport if it has a suitable one.
 */
import { isIPv6 } from 'node:net'
import {
  formatAddress,
  type Address,
  type AsteriskSettings,
} from '../../../../pbx/bridge/settings.ts'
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
 * The node's default SIP address. No trunk or phone is likely to use this loopback IP, so access lists
 * and `identify` sections can treat the node separately.
 */
const defaultListenAddress: Address = { host: '127.0.0.70', port: 5070 }
/**
 * First port to try when searching for a free one. It is well away from the usual SIP ports, and
 * below the RTP range.
 */
const firstFallbackPort = 5770

export interface TransportPlan {
  /**
   * Name of the PJSIP transport through which Asterisk must send states to the node. Omitted if the
   * administrator's transport is the only suitable one, because Asterisk then cannot pick a wrong
   * one.
   */
  readonly transport?: string
  /**
   * Configuration text for a transport dedicated to the node. Only present if Asterisk has no
   * usable UDP transport.
   */
  readonly transportConf?: string
}

interface AsteriskAddressPlan extends TransportPlan {
  readonly asterisk: Address
}

/**
 * Chooses the SIP addresses of the node and of Asterisk. If the node is running, `boundAddress` is
 * its current SIP address, which counts as free because only the node itself occupies it.
 */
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

/** Whether this is the dedicated transport that the setup adds for the node. */
export const isGeneratedTransport = ({ name }: Transport, settings: AsteriskSettings): boolean =>
  name.startsWith(`${settings.name}-udp-`)

class AddressPlanner {
  /** The UDP transports defined in pjsip.conf, whether or not they are running. */
  readonly #configuredTransports: readonly (Transport & Pick<Section, 'location'>)[]
  /** The UDP transports that Asterisk is currently running. */
  readonly #runningTransports: readonly Transport[]
  /**
   * Addresses that the node must not get, because a PJSIP transport uses them or is configured to.
   * The node's own address is added once it has been chosen.
   */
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

  /**
   * Returns the UDP transports that are running or that will start when PJSIP is reloaded, except
   * one that the setup added for the node. If another program holds the port of a configured
   * transport, records an error that blocks the setup.
   */
  async findUsableTransports(): Promise<Transport[]> {
    const { settings } = this.nodeConf
    const usable = this.#runningTransports.filter(
      (transport) => !isGeneratedTransport(transport, settings),
    )

    for (const transport of this.#configuredTransports) {
      const { name, port, location } = transport
      const isRunning = this.#runningTransports.some((candidate) => candidate.name === name)
      if (isRunning || isGeneratedTransport(transport, settings)) continue

      const portState = await probePort(transport)
      if (portState === 'unavailable') continue
      if (portState === 'free' || this.boundAddress?.endsWith(`:${port}`) === true) {
        usable.push(transport)
      } else {
        this.#addBlocker(
          `The transport [${name}] at ${formatLocation(location)} does not run, because port ${port} is ` +
            'taken. When Asterisk next starts, the transport may take this port from chan_sip and its phones: ' +
            'remove the section, or give it another port with "bind".',
        )
      }
    }
    return usable
  }

  async chooseNodeAddress(): Promise<Address> {
    const source = this.nodeConf.manualSourceOf('sip_listen')
    const isConfigured = source !== undefined || this.nodeConf.isGenerated('sip_listen')
    let address = isConfigured ? this.nodeConf.settings.sipListen : defaultListenAddress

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
    // A transport that an earlier setup added does not count, because this plan removes it.
    const hasOtherTransport = usable.some(
      (other) => other !== best && isIPv6(other.host) === isIPv6(best.host),
    )
    return hasOtherTransport ? { asterisk, transport: best.name } : { asterisk }
  }

  async #addTransport(): Promise<AsteriskAddressPlan> {
    // Asterisk calls phones through the first UDP transport in its files. On FreePBX, a transport
    // added for the node would remain the first, even if UDP were enabled in FreePBX later. Block
    // the setup there, and ask the administrator to enable UDP in FreePBX instead.
    if (this.editor.pbx.isFreepbx) {
      this.#addBlocker(
        'Asterisk has no UDP transport for pjsip with an IPv4 address: in FreePBX, open ' +
          'Settings > Asterisk SIP Settings > SIP Settings [chan_pjsip], enable udp, apply ' +
          'the configuration, and restart Asterisk.',
      )
    }

    const { settings } = this.nodeConf
    const existing = this.#runningTransports.find((transport) =>
      isGeneratedTransport(transport, settings),
    )
    const { host, port } = existing ?? (await this.#findFreePort('127.0.0.1'))
    // Put the port in the transport's name: a transport stays bound to its port until Asterisk
    // exits, so a different port needs a different name.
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
      (other) => other.port === address.port && listensOnHost(other, address),
    )
    if (isReserved) return false
    return formatAddress(address) === this.boundAddress || (await probePort(address)) !== 'in-use'
  }

  #addBlocker(message: string): void {
    this.editor.findings.blockers.push(message)
  }
}

const isUdp = ({ protocol }: Transport): boolean => protocol === 'udp'

/**
 * Whether a socket that is bound to the first address receives packets sent to the host of the
 * second address. That is the case if the hosts are equal, or if the socket is bound to a wildcard
 * such as `0.0.0.0`.
 */
const listensOnHost = (socket: Address, { host }: Address): boolean =>
  [host, '::', ...(isIPv6(host) ? [] : ['0.0.0.0'])].includes(socket.host)

/**
 * Picks the PJSIP transport through which Asterisk should talk to the node. The transport must use
 * IPv4, like the node. A transport that listens on loopback is preferred, because loopback does not
 * depend on any network interface.
 */
function findPreferredTransport(transports: readonly Transport[]): Transport | undefined {
  const ipv4Transports = transports.filter(({ host }) => !isIPv6(host))
  return ipv4Transports.find(({ host }) => /^(0\.0\.0\.0|127\.)/.test(host)) ?? ipv4Transports[0]
}

/**
 * Finds the transport for the Asterisk address that the administrator configured. A transport on
 * the same host with a different port will also do, because the node learns the real port from
 * Asterisk.
 */
function findConfiguredTransport(
  transports: readonly Transport[],
  { asterisk }: AsteriskSettings,
): Transport | undefined {
  const matching = transports.filter((transport) => listensOnHost(transport, asterisk))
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
