/** The rows for a daemon's listings and commands. A library node writes its states and mailboxes. */
import { appendFileSync } from 'node:fs'
import { json } from 'node:stream/consumers'
import { finished } from 'node:stream/promises'
import { Daemon } from '../../../harness/daemon.ts'
import type { NamespaceHost } from '../../../harness/namespace-host.ts'
import { phoneBookFamily, writePhoneBook } from '../../../harness/phone-book.ts'
import { maxEntries, type Bench } from '../../../harness/experiment.ts'
import { poll } from '../../../harness/time.ts'
import { compareSizes, type Meter } from './meter.ts'
import { keysOf, writeAll, type Nodes } from './nodes.ts'

export async function measureDaemon(bench: Bench, createNodes: () => Nodes, host: NamespaceHost) {
  await using daemon = await Daemon.start(bench, host)
  const scenario = async (meter: Meter): Promise<void> => {
    await using nodes = createNodes()
    await measureStates(meter, daemon, nodes)
    await measureMailboxes(meter, daemon, nodes)
    await measureValues(meter, daemon)
  }
  await compareSizes(bench, maxEntries, scenario, () => daemon.startStallProbe())
}

async function download(daemon: Daemon, path: string): Promise<void> {
  await finished((await daemon.request('GET', path)).resume())
}

async function measureStates(meter: Meter, daemon: Daemon, nodes: Nodes): Promise<void> {
  const writer = nodes.create('states', { peers: [daemon.host.address] })
  await writer.start()
  const keys = keysOf(meter.size, (number) => `PJSIP/${number}`)
  await writeAll(writer, keys, (key) => writer.set('device_state', key, 'NOT_INUSE'))
  await daemon.untilKeys('device_state', keys.length)
  await addHints(daemon, keys.slice(0, keys.length / 10))

  for (const [row, path] of [
    ['`/deviceStates` with 100,000 states', 'deviceStates'],
    ['`/entries` with 100,000 states', 'entries?channel=device_state'],
    ['`/hints` with 10,000 hints', 'hints'],
    ['`/explain` among 100,000 states', `explain/${keys[0]}`],
    ['`/history` among 200,000 events', `history/${keys[0]}`],
    ['`/metrics` with 100,000 states', '/metrics'],
  ] as const) {
    await meter.repeat(`daemon: ${row}`, () => download(daemon, path))
  }
  await meter.repeat('daemon: `/events` with a snapshot of 100,000 states', async () => {
    let text = ''
    for await (const chunk of await daemon.request('GET', 'events?snapshot=true')) {
      text = text.slice(-20) + String(chunk)
      // Only the last part of a snapshot has an ID.
      if (text.includes('\nid: ')) return
    }
  })
  await meter.once('daemon: `status` with 100,000 states', () => daemon.run('status'))

  await meter.once('daemon: a server with 100,000 states stops', async () => {
    await writer.stop()
    await daemon.untilKeys('device_state', 0)
  })
}

/** Makes the daemon reload its configuration, so that it has one hint for each device. */
async function addHints(daemon: Daemon, devices: readonly string[]): Promise<void> {
  const countHints = async (): Promise<number> =>
    ((await json(await daemon.request('GET', 'hints'))) as unknown[]).length
  const firstNew = await countHints()
  const lines = devices.map((device, index) => `hint = ${index}@default, ${device}\n`)
  appendFileSync(
    `${daemon.host.directory}/lampfield.conf`,
    `[hints]\n${lines.slice(firstNew).join('')}`,
  )

  daemon.reload()
  await poll(60_000, 'the reload', async () => (await countHints()) === devices.length)
}

async function measureMailboxes(meter: Meter, daemon: Daemon, nodes: Nodes): Promise<void> {
  const writer = nodes.create('voicemail', { peers: [daemon.host.address] })
  await writer.start()
  await writer.settled()
  const keys = keysOf(meter.size, (number) => `${number}@default`)
  const writeCounts = (mailboxes: readonly string[]): Promise<void> =>
    writeAll(writer, mailboxes, (key) => writer.set('mwi', key, { newMessages: 1, oldMessages: 0 }))

  // A check compares each mailbox of a central voicemail server with the phones of other servers.
  const half = keys.slice(0, keys.length / 2)
  const pbx = nodes.create('pbx', { peers: [daemon.host.address], channels: ['device_state'] })
  await pbx.start()
  await writeAll(pbx, half, (key) => pbx.set('device_state', `PJSIP/${parseInt(key)}`, 'INUSE'))
  await writer.set('device_state', 'PJSIP/trunk', 'NOT_INUSE')
  await writeCounts(half)
  await daemon.untilKeys('device_state', half.length + 1)
  await daemon.untilKeys('mwi', half.length)
  await meter.repeat('daemon: `/check` with 50,000 phones and their mailboxes', () =>
    download(daemon, 'check'),
  )
  await pbx.stop()

  await writeCounts(keys.slice(half.length))
  await daemon.untilKeys('mwi', keys.length)
  await meter.repeat('daemon: `/mailboxes` with 100,000 mailboxes', () =>
    download(daemon, 'mailboxes'),
  )
  await writer.stop()
  await poll(60_000, 'the goodbye', async () => (await daemon.countAlive()) === 1)
  await meter.once('daemon: `forget` of a server with 100,000 mailboxes', async () => {
    await daemon.run('forget', 'voicemail')
    await daemon.untilKeys('mwi', 0)
  })
}

async function measureValues(meter: Meter, daemon: Daemon): Promise<void> {
  const file = writePhoneBook(daemon.host.directory, meter.size)
  await meter.once('daemon: `db import` of 100,000 values', () => daemon.run('db', 'import', file))
  await meter.repeat('daemon: `/db` with 100,000 values', () => download(daemon, 'db'))
  await meter.once('daemon: `db import --replace` of 100,000 equal values', () =>
    daemon.run('db', 'import', '--replace', file, phoneBookFamily),
  )
  await meter.once('daemon: `db deltree` of 100,000 values', () =>
    daemon.run('db', 'deltree', phoneBookFamily),
  )
}
