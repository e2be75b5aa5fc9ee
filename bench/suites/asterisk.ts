import { setTimeout as sleep } from 'node:timers/promises'
import { has } from '../../test/support/machine.ts'
import { hasAsterisk } from '../../test/support/pbx/debian.ts'
import type { ManagerMessage } from '../../test/support/pbx/manager.ts'
import { plain } from '../../test/support/pbx/plain.ts'
import { startPbxServers, type Kind, type PbxServer } from '../../test/support/pbx/server.ts'
import { programOf } from '../harness/build.ts'
import { cpuMs } from '../harness/processes.ts'
import type { Bench, Suite } from '../harness/suite.ts'

/** How two Asterisk servers share their states, by the name of the row. */
const ways: Readonly<Record<string, (number: number) => Kind>> = {
  'through Lampfield': () => plain,
  // From its start on: an Asterisk that the other one refuses once publishes nothing more.
  'Asterisk directly': (number) => {
    const { files } = plain
    return {
      ...plain,
      files: {
        ...files,
        'pjsip.conf': `${files['pjsip.conf']}${publication(`10.77.0.${3 - number}`)}`,
      },
    }
  },
}

const publication = (other: string): string => `[other]
type = endpoint
identify_by = ip
[other-address]
type = identify
endpoint = other
match = ${other}
[other-states]
type = outbound-publish
server_uri = sip:other@${other}:5060
event = asterisk-devicestate
[other-mailboxes]
type = outbound-publish
server_uri = sip:other@${other}:5060
event = asterisk-mwi
[other]
type = inbound-publication
endpoint = other
event_asterisk-devicestate = other
event_asterisk-mwi = other
[other]
type = asterisk-publication
devicestate_publish = other-states
mailboxstate_publish = other-mailboxes
device_state = yes
mailbox_state = yes
`

const now = (): number => performance.now()
const nameOf = (number: number): string => `Custom:bench${number}`

/** Sets a device on a server, without a wait for the answer. */
const set = ({ manager }: PbxServer, device: string, state: string): void =>
  void manager.action('Setvar', { Variable: `DEVICE_STATE(${device})`, Value: state })

/** Resolves with the time at which a server has shown so many devices in a state. */
function shown(
  { manager }: PbxServer,
  state: string,
  devices: ReadonlySet<string>,
): Promise<number> {
  const missing = new Set(devices)
  return new Promise((resolve) => {
    manager.onEvent = ({ Event, Device = '', State }: ManagerMessage): void => {
      if (
        Event !== 'DeviceStateChange' ||
        State !== state ||
        !missing.delete(Device) ||
        missing.size > 0
      ) {
        return
      }
      manager.onEvent = () => {}
      resolve(now())
    }
  })
}

export const asterisk: Suite = {
  title:
    'Two real Asterisk servers, each with its node, by turns with the same servers that publish to each other',
  async run(bench) {
    // The namespaces of a suite have no route to Debian's mirrors.
    if (!has('root') || !hasAsterisk(plain.suite)) {
      return bench.leaveOut(
        'asterisk',
        'it needs root, and the Debian with Asterisk that "npm run test:asterisk" downloads once',
      )
    }
    for (const [way, kindOf] of Object.entries(ways)) {
      const ends: (() => void | Promise<void>)[] = []
      try {
        const servers = await startPbxServers({ onTestFinished: (end) => void ends.push(end) }, [
          kindOf(1),
          kindOf(2),
        ])
        for (const server of way === 'through Lampfield' ? servers : []) {
          await server.write(
            '/usr/local/bin/lampfield',
            `#!/bin/sh\nexec node /srv${programOf(bench.lampfield).slice(process.cwd().length)} "$@"\n`,
          )
          await server.run('lampfield asterisk setup --yes')
        }
        await measure(bench, way, servers[0]!, servers[1]!)
      } finally {
        for (const end of ends.reverse()) await end()
      }
    }
  },
}

async function measure(bench: Bench, way: string, a: PbxServer, b: PbxServer): Promise<void> {
  const change = async (device: string, state: string): Promise<number> => {
    const seen = shown(b, state, new Set([device]))
    const at = now()
    set(a, device, state)
    return (await seen) - at
  }
  // Nothing reads the events of this server, and they take processor time.
  await a.manager.action('Events', { EventMask: 'off' })
  bench.progress(`${way}: single changes`)
  // Until they are connected, a change can be lost.
  const connected = change('Custom:first', 'INUSE')
  for (let isConnected = false; !isConnected;) {
    isConnected = await Promise.race([connected.then(() => true), sleep(1000, false)])
    if (!isConnected) for (const state of ['NOT_INUSE', 'INUSE']) set(a, 'Custom:first', state)
  }
  const times: number[] = []
  for (let number = 0; number < 300; number += 1) {
    times.push(await change('Custom:single', number % 2 === 0 ? 'INUSE' : 'NOT_INUSE'))
    await sleep(10)
  }
  // The first ones run code that is not compiled yet.
  bench.add('single change (ms)', way, ...times.slice(100))

  // In the first run V8 compiles the code, on the same cores.
  for (let run = 0; run <= 3; run += 1) {
    bench.progress(`${way}: 1,000 changes a second`)
    const [startedAt, asteriskMs, nodeMs] = [now(), cpuMs('asterisk'), cpuMs('node')]
    for (let sent = 0; sent < 10_000;) {
      const due = Math.min(10_000, now() - startedAt)
      for (; sent < due; sent += 1) {
        set(a, nameOf(sent % 1000), sent % 2000 < 1000 ? 'INUSE' : 'NOT_INUSE')
      }
      await sleep(5)
    }
    const behindMs = await change(`Custom:last${run}`, 'INUSE')
    bench.add(
      run === 0
        ? 'behind after the first 10 s of 1,000 changes/s (ms)'
        : 'behind after each further 10 s (ms)',
      way,
      behindMs,
    )
    if (run === 0) continue
    const percent = (ms: number): number => (100 * ms) / (now() - startedAt)
    bench.add(
      'meanwhile both Asterisks (% of a core)',
      way,
      percent(cpuMs('asterisk') - asteriskMs),
    )
    if (way === 'through Lampfield') {
      bench.add('meanwhile both nodes (% of a core)', way, percent(cpuMs('node') - nodeMs))
    }
  }

  for (const count of [1000, 6000]) {
    bench.progress(`${way}: ${count} devices, and a new Asterisk`)
    const devices = new Set(Array.from({ length: count }, (_, number) => nameOf(number)))
    for (const device of devices) set(a, device, 'BUSY')
    await change('Custom:ready', count === 1000 ? 'INUSE' : 'BUSY')
    await b.killAsterisk()
    // A new one refuses to start beside it.
    await b.run('while [ -e /proc/$(cat /run/asterisk/asterisk.pid) ]; do sleep 0.01; done')
    const at = now()
    await b.startAsterisk()
    const all = shown(b, 'BUSY', devices)
    await b.manager.action('DeviceStateList')
    bench.add(
      `a start until it shows ${count.toLocaleString('en')} devices (ms)`,
      way,
      (await all) - at,
    )
  }
}
