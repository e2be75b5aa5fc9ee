/**
 * Saves the current state of shared switches (cluster-wide `Custom:` devices such as night mode) in
 * Asterisk during `--undo`. Asterisk only persists a `Custom:` state that it set itself, so a
 * switch would otherwise revert to the state that was last set on this server.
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

/**
 * Matches the BLF lamps that FreePBX manages, such as `Custom:DND101`. Each one mirrors a setting
 * in this server's Asterisk database (`DND/101`), so it must not be overwritten with the cluster's
 * state.
 */
const freepbxLampPattern = /^Custom:[A-Z]+\d/

/**
 * Returns the shared switches (such as night mode) whose states the node currently publishes to
 * Asterisk.
 */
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

/**
 * Makes Asterisk persist the states of cluster-wide switches such as night mode, by setting each
 * with `devstate change`. Call this only after Asterisk is disconnected from the node, or Asterisk
 * would publish the states to the cluster as new changes.
 */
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

/**
 * Returns the state that the lamp of each FreePBX day/night switch should show. The state is
 * derived from the switch's entry in Asterisk's database, which decides how calls are actually
 * routed.
 */
async function readNightSwitches(): Promise<DeviceState[]> {
  const { keyPrefix, lampPrefix, modes } = nightSwitch
  const listing = await runAsteriskCommand('database show DAYNIGHT')

  return [...modes].flatMap(([state, mode]) => {
    const rows = listing.matchAll(new RegExp(`^/${keyPrefix}(\\d+) *: ${mode} *$`, 'gm'))
    return Array.from(rows, ([, number]) => ({ name: `${lampPrefix}${number}`, state }))
  })
}
