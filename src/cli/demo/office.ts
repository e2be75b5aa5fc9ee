/** A simulated office: each server reports twelve phones, on which calls come and go. */
import { randomInt } from 'node:crypto'
import { setTimeout } from 'node:timers/promises'
import type { DeviceState } from '../../model/device-state.ts'
import { LampfieldError } from '../../model/error.ts'
import type { DemoServer } from './server.ts'

const phonesPerServer = 12
/** One phone of a server changes in this time, which an eye can follow. */
const changeIntervalMs = 1000

/** The states of a phone in turn. It is idle most of the time. */
const stateCycle: readonly DeviceState[] = [
  ...Array<DeviceState>(5).fill('NOT_INUSE'),
  'RINGING',
  'INUSE',
  'ONHOLD',
  'INUSE',
]

/** Reports the phones from the extension `first` on, until the process exits. */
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
      // As Asterisk does, it reports all phones, so that a restarted node learns them again.
      for (const { device, phase } of phones) {
        await client.setDeviceState(device, stateCycle[phase % stateCycle.length] ?? 'NOT_INUSE')
      }
    } catch (error) {
      // The server was killed, or still starts.
      if (!(error instanceof LampfieldError)) throw error
    }
    await setTimeout(changeIntervalMs)
  }
}
