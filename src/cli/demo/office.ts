/**
 * Simulates an office for `lampfield demo --web`: each server reports twelve phones whose states
 * change as if they were receiving calls.
 */
import { randomInt } from 'node:crypto'
import { setTimeout } from 'node:timers/promises'
import type { DeviceState } from '../../model/device-state.ts'
import { LampfieldError } from '../../model/error.ts'
import type { DemoServer } from './server.ts'

/** The names of the phones, for each of the three servers. */
export const phoneNames: readonly (readonly string[])[] = [
  ['Reception', 'Director', 'Meeting room', ...nameTeam('Sales', 6), ...nameTeam('Accounts', 3)],
  ['Help desk', 'Training', 'Kitchen', ...nameTeam('Support', 6), ...nameTeam('Engineer', 3)],
  ['Warehouse', 'Workshop', 'Gate', ...nameTeam('Dispatch', 6), ...nameTeam('Buyer', 3)],
]

function nameTeam(role: string, size: number): string[] {
  return Array.from({ length: size }, (_, index) => `${role} ${index + 1}`)
}

/**
 * Each server changes the state of one phone per interval, which is slow enough to follow by eye.
 */
const changeIntervalMs = 1000

/**
 * The sequence of states that a simulated phone cycles through. A phone is idle most of the time.
 */
const stateCycle: readonly DeviceState[] = [
  ...Array<DeviceState>(5).fill('NOT_INUSE'),
  'RINGING',
  'INUSE',
  'ONHOLD',
  'INUSE',
]

/** Adds one server's phones to the phone book, and starts to simulate their calls. */
export async function startPhones(server: DemoServer, serverIndex: number): Promise<void> {
  const devices: string[] = []
  for (const [index, name] of (phoneNames[serverIndex] ?? []).entries()) {
    const extension = 100 * (serverIndex + 1) + index + 1
    await server.client.putValue(`cidname/${extension}`, name)
    devices.push(`PJSIP/${extension}`)
  }
  void simulateCalls(server, devices)
}

/** Reports changing states for the devices until the process exits. */
async function simulateCalls({ client }: DemoServer, devices: readonly string[]): Promise<never> {
  const phones = devices.map((device) => ({
    device,
    phase: randomInt(stateCycle.length),
  }))

  for (;;) {
    const changingPhone = phones[randomInt(phones.length)]
    if (changingPhone !== undefined) changingPhone.phase += 1

    try {
      // Report all phones every time, as Asterisk would, so that a restarted node learns their
      // states again.
      for (const { device, phase } of phones) {
        await client.setDeviceState(device, stateCycle[phase % stateCycle.length] ?? 'NOT_INUSE')
      }
    } catch (error) {
      // Ignore API errors, which occur while the server is killed or still starting.
      if (!(error instanceof LampfieldError)) throw error
    }
    await setTimeout(changeIntervalMs)
  }
}
