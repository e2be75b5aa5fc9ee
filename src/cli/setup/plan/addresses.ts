/**
 * The two UDP addresses between which Asterisk and its node talk. Neither takes a port that another
 * program has or will want.
 */
import { createSocket } from 'node:dgram'
import { isIPv6 } from 'node:net'
import { addressText, type Address, type AsteriskSettings } from '../../../asterisk/settings.ts'
import { placeText, sectionsOfType, variableOf, type Section } from '../inspect/asterisk-conf.ts'
import type { NodeConf } from '../inspect/node-conf.ts'
import type { Transport } from '../inspect/running-asterisk.ts'
import type { Site } from './config-editor.ts'

/**
 * Where the node listens, if the port is free. Asterisk knows the node by this host, which no trunk
 * to a program on this machine has, and which needs no port: releases before 13.31, 16.8 and 17.2
 * cannot tell programs apart by their ports.
 */
const usualListen: Address = { host: '127.0.0.70', port: 5070 }
/**
 * Where the search for a free port begins: far from those that people give to SIP, and below those
 * of RTP.
 */
const sparePort = 5770

export interface Addresses {
  readonly sipListen: Address
  readonly asterisk: Address
  /** The transport that Asterisk must publish by, if it has a choice. */
  readonly transport: string | undefined
  /**
   * The section of a transport for the node alone, if Asterisk has no other. Otherwise it is empty.
   */
  readonly transportConf: string
}

/** `held` is where the node listens now, if it runs with a bridge. */
export async function planAddresses(
  site: Site,
  node: NodeConf,
  held: string | undefined,
): Promise<Addresses> {
  const { settings } = node
  const isOwn = ({ name }: Transport): boolean => name.startsWith(`${settings.name}-udp-`)
  const configured = sectionsOfType(site.conf('pjsip.conf'), 'transport').map((section) => ({
    section,
    ...transportOf(section),
  }))
  const running = site.running.transports.filter(isUdp)
  const usable = running.filter((transport) => !isOwn(transport))
  // A reload starts these, and so does the next start of Asterisk.
  for (const { section, ...transport } of configured) {
    if (
      !isUdp(transport) ||
      isOwn(transport) ||
      running.some(({ name }) => name === transport.name)
    ) {
      continue
    }
    const refusal = await bindRefusal(transport)
    if (
      refusal === undefined ||
      (refusal === 'EADDRINUSE' && held?.endsWith(`:${transport.port}`) === true)
    ) {
      usable.push(transport)
    } else if (refusal === 'EADDRINUSE') {
      site.obstacles.push(
        `The transport [${transport.name}] at ${placeText(section.place)} does not run, because port ${transport.port} is taken. At the next ` +
          'start it can take this port from chan_sip and its phones: remove the section, or give it another port with "bind".',
      )
    }
  }
  const wanted: Address[] = [...configured, ...running].filter((transport) => isUdp(transport))
  const rivalOf = (address: Address): Address | undefined =>
    wanted.find((other) => other.port === address.port && covers(other, address))
  const isFree = async (address: Address): Promise<boolean> =>
    rivalOf(address) === undefined &&
    (addressText(address) === held || (await bindRefusal(address)) !== 'EADDRINUSE')
  const spare = async (host: string): Promise<Address> => {
    let port = sparePort
    while (!(await isFree({ host, port }))) port++
    return { host, port }
  }

  const listenSource = node.chosenAt('sip_listen')
  let sipListen =
    listenSource !== undefined || node.isWritten('sip_listen') ? settings.sipListen : usualListen
  if (!(await isFree(sipListen))) {
    const other = await spare(usualListen.host)
    if (listenSource === undefined) sipListen = other
    else {
      site.obstacles.push(
        `${listenSource}: port ${sipListen.port} is taken. Remove sip_listen, or set it to ${addressText(other)}.`,
      )
    }
  }
  wanted.push(sipListen)

  const asteriskSource = node.chosenAt('asterisk')
  const best = asteriskSource === undefined ? nearest(usable) : named(usable, settings)
  if (best !== undefined) {
    const asterisk =
      asteriskSource === undefined
        ? { host: best.host.replace('0.0.0.0', '127.0.0.1'), port: best.port }
        : settings.asterisk
    const hasChoice = [...usable, ...running].some(
      (other) => other !== best && isIPv6(other.host) === isIPv6(best.host),
    )
    return { sipListen, asterisk, transport: hasChoice ? best.name : undefined, transportConf: '' }
  }
  if (asteriskSource !== undefined) {
    site.obstacles.push(
      `${asteriskSource}: Asterisk has no UDP transport at ${addressText(settings.asterisk)}. Remove this setting.`,
    )
  }
  // Asterisk calls phones by the first UDP transport in its files. In FreePBX that would be this
  // one, also after udp was switched on.
  if (site.isFreepbx) {
    site.obstacles.push(
      'Asterisk has no UDP transport for pjsip with an IPv4 address: in FreePBX, open Settings > Asterisk SIP Settings > SIP Settings ' +
        '[chan_pjsip], switch udp on, apply the configuration, and restart Asterisk.',
    )
  }
  const { host, port } = running.find(isOwn) ?? (await spare('127.0.0.1'))
  // A transport keeps its port until Asterisk ends, so another port needs another name.
  const transport = `${settings.name}-udp-${port}`
  const transportConf = `
; Asterisk has no other UDP transport. When it gets one, run "lampfield asterisk setup" again: calls must not leave by this one.
[${transport}]
type=transport
protocol=udp
bind=${host}:${port}
`
  return { sipListen, asterisk: { host, port }, transport, transportConf }
}

const isUdp = ({ protocol }: Transport): boolean => protocol === 'udp'

/** Whether a socket at the first address gets what is sent to the host of the second. */
const covers = (socket: Address, { host }: Address): boolean =>
  [host, '::', ...(isIPv6(host) ? [] : ['0.0.0.0'])].includes(socket.host)

/**
 * The node listens on IPv4. A transport on loopback is there whatever happens to the network cards.
 */
function nearest(transports: readonly Transport[]): Transport | undefined {
  const four = transports.filter(({ host }) => !isIPv6(host))
  return four.find(({ host }) => /^(0\.0\.0\.0|127\.)/.test(host)) ?? four[0]
}

/** The transport that the administrator has named. The node learns another port from Asterisk. */
function named(
  transports: readonly Transport[],
  { asterisk }: AsteriskSettings,
): Transport | undefined {
  const there = transports.filter((transport) => covers(transport, asterisk))
  return there.find(({ port }) => port === asterisk.port) ?? there[0]
}

function transportOf(section: Section): Transport {
  const bind = variableOf(section, 'bind')?.value ?? '0.0.0.0'
  const [, host = bind, port = '5060'] =
    /^\[(.+)\](?::(\d+))?$/.exec(bind) ?? /^([^:]+):(\d+)$/.exec(bind) ?? []
  return {
    name: section.name,
    protocol: variableOf(section, 'protocol')?.value.toLowerCase() ?? 'udp',
    host,
    port: Number(port),
  }
}

/** Why no program can listen at an address now, such as `EADDRINUSE`. */
function bindRefusal({ host, port }: Address): Promise<string | undefined> {
  return new Promise((resolve) => {
    const socket = createSocket(isIPv6(host) ? 'udp6' : 'udp4')
    socket.once('error', ({ code }: NodeJS.ErrnoException) => socket.close(() => resolve(code)))
    socket.bind(port, host, () => socket.close(() => resolve(undefined)))
  })
}
