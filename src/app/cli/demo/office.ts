/**
 * Simulates an office for `lampfield demo --web`: each server reports twelve phones whose states
 * change as if they were receiving calls. One colleague has DND on, and another has voicemail.
 */
import { randomInt } from 'node:crypto'
import { setTimeout } from 'node:timers/promises'
import type { DeviceState } from '../../../pbx/states/device-state.ts'
import { LampfieldError } from '../../../engine/model/error.ts'
import type { DemoServer } from './server.ts'

/** The names of the phones, for each of the three servers. */
export const phoneNames: readonly (readonly string[])[] = [
  'Reception, Amara Okafor, Ben Carter, Chloé Martin, Daniel Weiss, Elena Petrova, ' +
    'Farid Haddad, Grace Liu, Hugo Almeida, Inés Gálvez, Jonas Berg, Meeting room',
  'Help desk, Aiko Tanaka, Bruno Costa, Carmen Ruiz, Kofi Mensah, Lena Novak, ' +
    'Marco Rossi, Nadia Karim, Oskar Lind, Priya Nair, Quinn Murphy, Kitchen',
  'Warehouse, Anders Holm, Dalia Cohen, Emre Yilmaz, Rosa Marino, Samir Khan, ' +
    'Tom Walker, Uma Patel, Victor Dumas, Wei Zhang, Zoë Visser, Workshop',
].map((names) => names.split(', '))

const extensionWithDnd = 102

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
    await server.client.request('putValue', { key: `cidname/${extension}`, query: { value: name } })
    devices.push(`PJSIP/${extension}`)
  }
  if (serverIndex === 0) {
    await server.client.request('setDeviceState', {
      key: `Custom:DND${extensionWithDnd}`,
      query: { deviceState: 'BUSY' },
    })
    await server.client.request('setMailbox', {
      key: '103@default',
      query: { newMessages: 2, oldMessages: 0 },
    })
  }
  void simulateCalls(server, devices)
}

/** Reports changing states for the devices until the process exits. */
async function simulateCalls({ client }: DemoServer, devices: readonly string[]): Promise<never> {
  const phones = devices.map((device) => ({
    device,
    cycle: device === `PJSIP/${extensionWithDnd}` ? (['NOT_INUSE'] as const) : stateCycle,
    phase: randomInt(stateCycle.length),
  }))

  for (;;) {
    const changingPhone = phones[randomInt(phones.length)]
    if (changingPhone !== undefined) changingPhone.phase += 1

    try {
      // Report all phones every time, as Asterisk would, so that a restarted node learns their
      // states again.
      for (const { device, cycle, phase } of phones) {
        await client.request('setDeviceState', {
          key: device,
          query: { deviceState: cycle[phase % cycle.length] ?? 'NOT_INUSE' },
        })
      }
    } catch (error) {
      // Ignore API errors, which occur while the server is killed or still starting.
      if (!(error instanceof LampfieldError)) throw error
    }
    await setTimeout(changeIntervalMs)
  }
}
