/**
 * Devices that sum up a user of FreePBX. The hint of another server knows only the number, and
 * neither the phones of the user nor her queues. So her own node publishes `User:200` for phones
 * with other names, and `Pause:200` while she pauses in a queue.
 */
import type { Log } from '../../cluster/environment.ts'
import type { Node } from '../../cluster/node.ts'
import { combineDeviceStates, type DeviceState } from '../../model/device-state.ts'
import { ClusterChannel } from '../reconciler/cluster-channel.ts'

/** The phones that are named after a number. `99` and the number is the web phone. */
export const standardDevicesOf = (number: string): string[] => [
  `PJSIP/${number}`,
  `PJSIP/99${number}`,
  `SIP/${number}`,
  `IAX2/${number}`,
]

export const userDeviceOf = (number: string): string => `User:${number}`

export const pauseDeviceOf = (number: string): string => `Pause:${number}`

/** Asterisk sets this device to INUSE while a member of a queue is paused. */
const queuePausePattern = /^Queue:.+_pause_Local\/(\d+)@from-queue\/n$/

/** The phones with other names, by the number of their user. */
type UserPhones = ReadonlyMap<string, readonly string[]>

/** Keeps these devices up to date while the node runs. Call it before the node starts. */
export function publishUserDevices(node: Node, phones: UserPhones, log: Log): void {
  const userDevices = new UserDevices(new ClusterChannel(node, 'device_state', log), phones)
  node.addEventListener('entry', ({ detail: { channel, key, entity } }) => {
    const isOwnDevice = channel === 'device_state' && entity === node.entity
    if (isOwnDevice && node.status !== 'stopped') userDevices.onOwnEntry(key)
  })
}

class UserDevices {
  /** The users of each phone. */
  readonly #usersByPhone = new Map<string, string[]>()
  /** The pause devices of each agent, one for each queue. */
  readonly #pauseDevicesByAgent = new Map<string, Set<string>>()

  constructor(
    readonly cluster: ClusterChannel<'device_state'>,
    readonly phones: UserPhones,
  ) {
    for (const [user, devices] of phones) {
      for (const device of devices) {
        this.#usersByPhone.set(device, [...(this.#usersByPhone.get(device) ?? []), user])
      }
    }
  }

  onOwnEntry(device: string): void {
    for (const user of this.#usersByPhone.get(device) ?? []) this.#updateUser(user)

    const [, agent] = queuePausePattern.exec(device) ?? []
    if (agent !== undefined) {
      this.#pauseDevicesByAgent.set(
        agent,
        new Set(this.#pauseDevicesByAgent.get(agent)).add(device),
      )
    }
    // Asterisk can report the phone of an agent after her pause.
    this.#updatePause(agent ?? device.slice(device.indexOf('/') + 1))
  }

  #updateUser(user: string): void {
    const states = this.#ownStatesOf(this.phones.get(user) ?? [])
    this.#publishIfChanged(
      userDeviceOf(user),
      states.length === 0 ? undefined : combineDeviceStates(states),
    )
  }

  #updatePause(agent: string): void {
    const pauseDevices = this.#pauseDevicesByAgent.get(agent)
    if (pauseDevices === undefined) return

    // A pause on a server that only has her in a queue concerns this queue alone.
    const hasStandardPhone = this.#ownStatesOf(standardDevicesOf(agent)).some(
      (state) => state !== 'INVALID',
    )
    const isHomeServer = hasStandardPhone || this.phones.has(agent)
    const isPaused = isHomeServer && this.#ownStatesOf(pauseDevices).includes('INUSE')
    this.#publishIfChanged(pauseDeviceOf(agent), isPaused ? 'INUSE' : undefined)
  }

  #ownStatesOf(devices: Iterable<string>): DeviceState[] {
    return [...devices].flatMap((device) => this.cluster.ownValue(device) ?? [])
  }

  #publishIfChanged(device: string, state: DeviceState | undefined): void {
    if (state !== this.cluster.ownValue(device)) this.cluster.publish(device, state)
  }
}
