/**
 * Asterisk stores a `Custom:` state only if it has set that state itself. After `--undo`, a shared
 * switch would fall back to the last state that was set on this server.
 */
import { nightSwitch } from '../../../asterisk/astdb/keys.ts'
import type { BridgeStatus } from '../../../asterisk/bridge.ts'
import { DeviceFilter } from '../../../asterisk/state/device-context.ts'
import type { ApiClient } from '../../../api/client/client.ts'
import type { DeviceState } from '../../../api/schemas.ts'
import type { NodeConf } from '../inspect/node-conf.ts'
import type { Pbx } from '../inspect/pbx.ts'
import { undefinedIfUnavailable } from '../inspect/running-node.ts'
import { runAsteriskCommand } from '../../subprocess.ts'

/** Such as `Custom:DND101`. It must agree with a key in AstDB, whatever the cluster shows. */
const freepbxLampPattern = /^Custom:[A-Z]+\d/

/** The shared switches that the node shows in Asterisk now. */
export async function readSharedSwitches(
  client: ApiClient,
  nodeConf: NodeConf,
): Promise<DeviceState[]> {
  const bridge = await undefinedIfUnavailable(client.asterisk<BridgeStatus>())
  if (bridge?.connected !== true) return []

  const filter = new DeviceFilter(nodeConf.settings, nodeConf.isSharedSwitch)
  const devices = (await undefinedIfUnavailable(client.deviceStates('Custom:*'))) ?? []
  return devices.filter(({ name }) => filter.isSharedSwitch(name) && filter.allowsOutbound(name))
}

/** Asterisk must be disconnected, or it would publish these states as changes. */
export async function storeSwitchesInAsterisk(
  pbx: Pbx,
  sharedSwitches: readonly DeviceState[],
): Promise<void> {
  const switches = pbx.isFreepbx
    ? [
        ...sharedSwitches.filter(({ name }) => !freepbxLampPattern.test(name)),
        ...(await readNightSwitches()),
      ]
    : sharedSwitches

  for (const { name, state } of switches) {
    await runAsteriskCommand(`devstate change "${name.replaceAll(/["\\]/g, '\\$&')}" ${state}`)
  }
}

/** The lamp of each day/night switch, with the state by which FreePBX routes calls. */
async function readNightSwitches(): Promise<DeviceState[]> {
  const { keyPrefix, lampPrefix, modes } = nightSwitch
  const listing = await runAsteriskCommand('database show DAYNIGHT')

  return [...modes].flatMap(([state, mode]) => {
    const rows = listing.matchAll(new RegExp(`^/${keyPrefix}(\\d+) *: ${mode} *$`, 'gm'))
    return Array.from(rows, ([, number]) => ({ name: `${lampPrefix}${number}`, state }))
  })
}
