/**
 * Preserves the states of switches when `lampfield asterisk setup --undo` disconnects Asterisk from
 * the node. Asterisk does not persist states that it receives from the node, so each switch's
 * `Custom:` device would otherwise revert to the state that was last set on this server.
 */
import { dayNightSwitchFormat } from '../../../../pbx/bridge/astdb/keys.ts'
import { DeviceFilter } from '../../../../pbx/bridge/state/device-context.ts'
import { isDeviceState } from '../../../../pbx/states/device-state.ts'
import type { ApiClient } from '../../../api/client/client.ts'
import type { DeviceState } from '../../../api/schemas.ts'
import type { NodeConf } from '../inspect/node-conf.ts'
import type { Pbx } from '../inspect/pbx.ts'
import { requestBridgeStatus, undefinedIfUnavailable } from '../inspect/running-node.ts'
import { runAsteriskCommand } from '../../subprocess.ts'
import { databaseFormat, readListing } from '../inspect/listing.ts'

/**
 * Matches the `Custom:` devices that FreePBX uses for its lamps, such as `Custom:DND101`. Such a
 * device mirrors a setting in this server's AstDB (`DND/101`), so `--undo` must not overwrite the
 * device with the cluster's state.
 */
const freepbxLampPattern = /^Custom:[A-Z]+\d/

/** Returns the switches whose states the node currently publishes to Asterisk. */
export async function readSharedSwitches(
  client: ApiClient,
  nodeConf: NodeConf,
): Promise<DeviceState[]> {
  const bridge = await undefinedIfUnavailable(requestBridgeStatus(client))
  if (bridge?.connected !== true) return []

  const filter = new DeviceFilter(nodeConf.settings, nodeConf.isSharedSwitch)
  const names = await undefinedIfUnavailable(client.listKnownKeys('device_state', 'Custom:*'))
  const switches: DeviceState[] = []
  for (const name of names ?? []) {
    if (!filter.isSharedSwitch(name) || !filter.allowsOutbound(name)) continue

    // A switch that has just been cleared has no value.
    const { value } = await client.request('explain', { key: name, query: {} })
    if (isDeviceState(value)) switches.push({ name, state: value })
  }
  return switches
}

/**
 * Makes Asterisk persist the states of switches, by running `devstate change` for each switch. Call
 * this only after Asterisk is disconnected from the node, or Asterisk would publish the states to
 * the cluster as new changes. Returns warnings for the administrator.
 */
export async function storeSwitchesInAsterisk(
  pbx: Pbx,
  sharedSwitches: readonly DeviceState[],
): Promise<string[]> {
  if (!pbx.isFreepbx) {
    await changeDeviceStates(sharedSwitches)
    return []
  }

  const command = 'database show DAYNIGHT'
  const { text, isComplete } = await readListing(command, databaseFormat)
  await changeDeviceStates([
    ...sharedSwitches.filter(({ name }) => !freepbxLampPattern.test(name)),
    ...parseNightSwitches(text),
  ])
  if (isComplete) return []
  return [
    `The setup could not check all day/night switches, because Asterisk's console dropped a part of "${command}". If a lamp is wrong, toggle its switch twice.`,
  ]
}

async function changeDeviceStates(switches: readonly DeviceState[]): Promise<void> {
  for (const { name, state } of switches) {
    await runAsteriskCommand(`devstate change "${name.replaceAll(/["\\]/g, '\\$&')}" ${state}`)
  }
}

/**
 * Returns the state that the lamp of each FreePBX day/night switch should show. The state is
 * derived from the switch's AstDB key, which decides how calls are actually routed.
 */
function parseNightSwitches(listing: string): DeviceState[] {
  const { keyPrefix, lampPrefix, modes } = dayNightSwitchFormat

  return [...modes].flatMap(([state, mode]) => {
    const rows = listing.matchAll(new RegExp(`^/${keyPrefix}(\\d+) *: ${mode} *$`, 'gm'))
    return Array.from(rows, ([, number]) => ({ name: `${lampPrefix}${number}`, state }))
  })
}
