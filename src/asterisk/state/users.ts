/**
 * Devices that sum up a user of FreePBX. The hint of another server knows only the number, and
 * neither the phones of the user nor her queues. So her own node publishes `User:200` for phones
 * with other names, and `Pause:200` while she pauses in a queue.
 */
import type { Log } from '../../cluster/environment.ts'
import type { Node } from '../../cluster/node.ts'
import { combineDeviceStates, type DeviceState } from '../../model/device-state.ts'

/** The phones that are named after a number. `99` and the number is the web phone. */
export const usualDevices = (number: string): string[] => [
  `PJSIP/${number}`,
  `PJSIP/99${number}`,
  `SIP/${number}`,
  `IAX2/${number}`,
]

export const userDevice = (number: string): string => `User:${number}`

export const pauseDevice = (number: string): string => `Pause:${number}`

/** Asterisk sets this device to INUSE while a member of a queue is paused. */
const queuePause = /^Queue:.+_pause_Local\/(\d+)@from-queue\/n$/

/**
 * Keeps these devices right for as long as the node runs. `users` has the phones with other names,
 * by number. Call it before the start.
 */
export function followUsers(
  node: Node,
  users: ReadonlyMap<string, readonly string[]>,
  log: Log,
): void {
  const owners = new Map<string, string[]>()
  for (const [number, devices] of users) {
    for (const device of devices) owners.set(device, [...(owners.get(device) ?? []), number])
  }
  /** The devices of Asterisk for the pauses of each agent. */
  const pauses = new Map<string, Set<string>>()

  const statesOf = (devices: Iterable<string>): DeviceState[] =>
    [...devices].flatMap((device) => node.own('device_state', device) ?? [])
  function publish(device: string, state: DeviceState | undefined): void {
    if (state === node.own('device_state', device)) return
    const written =
      state === undefined
        ? node.unset('device_state', device)
        : node.set('device_state', device, state)
    // The node itself has alarms for a full cluster and a full disk.
    written.catch((error: Error) => log.debug(`asterisk: ${error.message}`))
  }

  node.addEventListener('entry', ({ detail: { channel, key, entity } }) => {
    if (channel !== 'device_state' || entity !== node.entity || node.status === 'stopped') return
    for (const number of owners.get(key) ?? []) {
      const states = statesOf(users.get(number)!)
      publish(userDevice(number), states.length === 0 ? undefined : combineDeviceStates(states))
    }
    const [, paused] = queuePause.exec(key) ?? []
    if (paused !== undefined) pauses.set(paused, (pauses.get(paused) ?? new Set<string>()).add(key))
    const agent = paused ?? key.slice(key.indexOf('/') + 1)
    if (!pauses.has(agent)) return
    // A pause on a server that only has her in a queue concerns this queue alone.
    const isHome =
      users.has(agent) || statesOf(usualDevices(agent)).some((state) => state !== 'INVALID')
    publish(
      pauseDevice(agent),
      isHome && statesOf(pauses.get(agent)!).includes('INUSE') ? 'INUSE' : undefined,
    )
  })
}
