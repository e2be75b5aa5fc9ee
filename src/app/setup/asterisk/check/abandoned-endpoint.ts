/**
 * Detects an Asterisk that is still configured for a node whose bridge is off, as after a
 * configuration management tool has overwritten lampfield.conf. The node cannot notice this itself.
 */
import { isIP } from 'node:net'
import type { Address } from '../../../../pbx/bridge/settings.ts'
import { Draft } from '../../files/draft.ts'
import { findSettingValue } from '../inspect/asterisk-conf.ts'
import type { NodeConf } from '../inspect/node-conf.ts'
import { Pbx } from '../inspect/pbx.ts'
import { hasEndpoint, inspectAsterisk } from '../inspect/running-asterisk.ts'
import { probePort } from '../inspect/udp.ts'

/** For a node without a bridge, returns a message if Asterisk has an endpoint that no node serves. */
export async function checkAbandonedEndpoint(
  { settings }: NodeConf,
  consoleTimeoutMs: number,
): Promise<string[]> {
  if (!(await hasEndpoint(settings.name, consoleTimeoutMs))) return []

  // Unless its address is local and free, the endpoint belongs to another node.
  const pbx = new Pbx(await inspectAsterisk(consoleTimeoutMs), new Draft())
  const address = findPublishAddress(pbx, settings.name) ?? settings.sipListen
  if (isIP(address.host) === 0 || (await probePort(address)) !== 'free') return []

  return [
    `Asterisk has the endpoint ${settings.name}, but the bridge of this node is off, so no states are shared.`,
  ]
}

/** Returns the address to which Asterisk publishes its device states. */
function findPublishAddress(pbx: Pbx, name: string): Address | undefined {
  const section = `${name.toLowerCase()}-devicestate`
  const uri = findSettingValue(pbx.readConf('pjsip.conf'), section, 'server_uri')
  const [, host, port] = /@\[?([^\]]+)\]?:(\d+)/.exec(uri ?? '') ?? []
  return host === undefined ? undefined : { host, port: Number(port) }
}
