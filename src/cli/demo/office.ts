/**
 * Simulates an office for `lampfield demo --web`: each server reports twelve phones whose states
 * change as if they were receiving calls.
 */
import { randomInt } from 'node:crypto'
import { setTimeout } from 'node:timers/promises'
import type { DeviceState } from '../../model/device-state.ts'
import { LampfieldError } from '../../model/error.ts'
import type { DemoServer } from './server.ts'

const phonesPerServer = 12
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

/**
 * Reports changing states for one server's phones, numbered from `firstExtension`, until the
 * process exits.
 */
export async function simulatePhones(
  { client }: DemoServer,
  firstExtension: number,
): Promise<never> {
  const phones = Array.from({ length: phonesPerServer }, (_, index) => ({
    device: `PJSIP/${firstExtension + index}`,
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
