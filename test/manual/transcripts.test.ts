/**
 * Checks that the transcripts of the protocol and of lasting values show what nodes send.
 * `npm run manual` records them again.
 */
import { describe, expect, test, vi } from 'vitest'
import { entityIdOf, VirtualServer } from '../../src/testing/virtual-cluster.ts'
import { expectTranscript, Transcript } from '../support/transcript.ts'
import { FaithfulCluster } from '../support/virtual-cluster.ts'

/** Long enough for the cluster to become idle after any step of a scenario. */
const settleMs = 10_000

const device = 'PJSIP/alice'

class Scenario {
  readonly transcript = new Transcript()
  readonly cluster = new FaithfulCluster({ seed: 1 })

  constructor() {
    const { hub } = this.cluster
    // Give every packet the same delay, so that one more ping cannot reorder the messages.
    vi.spyOn(hub, 'random').mockReturnValue(0.5)
  }

  async startServer(): Promise<VirtualServer> {
    const { cluster, transcript } = this
    const number = cluster.servers.length + 1
    const server = new VirtualServer(cluster, `pbx${number}`, {
      entityId: entityIdOf(number),
      channels: ['device_state', 'shared_db'],
    })
    cluster.servers.push(server)
    await server.start({}, (node) => transcript.watchEvents(server.name, node))
    await cluster.pass(settleMs)
    return server
  }

  async settleAfter(write: Promise<unknown>): Promise<void> {
    await write
    await this.cluster.pass(settleMs)
  }

  expectFile(name: string, folder = 'src/engine'): Promise<void> {
    return expectTranscript(this.transcript.format(), `${folder}/transcripts/${name}`)
  }
}

describe('the transcript is up to date', () => {
  test('for a join', async () => {
    const scenario = new Scenario()
    const { transcript } = scenario
    const pbx1 = await scenario.startServer()
    const pbx2 = await scenario.startServer()
    await scenario.settleAfter(pbx1.node.set('device_state', device, 'INUSE'))
    await scenario.settleAfter(pbx2.node.set('shared_db', 'agent/100', 'Ann'))
    await scenario.settleAfter(pbx2.stop())

    transcript.begin('A node joins')
    transcript.comment(
      'pbx1 publishes a device state. It also holds a lasting value of pbx2, which has left.',
      'pbx3 starts, adds its addresses to its description, and finds pbx1 by mDNS.',
      'Each node sends its version vector (the length of its copy of each feed), and',
      'receives the missing updates. No live feed has the lasting value, so a Merkle diff finds it:',
      'pbx1 sends the checksums of its groups, and pbx3 those of its buckets in the group that differs.',
    )
    const pbx3 = await scenario.startServer()

    expect(pbx3.node.hasJoined()).toBe(true)
    expect(pbx3.node.get('shared_db', 'agent/100')).toBe('Ann')
    await scenario.expectFile('join.txt')
  })

  test('for a write', async () => {
    const scenario = new Scenario()
    const { transcript, cluster } = scenario
    const pbx1 = await scenario.startServer()
    const pbx2 = await scenario.startServer()

    transcript.begin('A write reaches another node')
    transcript.comment(
      'pbx1 sets a state. One message carries the update and the new length of its feed.',
    )
    await scenario.settleAfter(pbx1.node.set('device_state', device, 'INUSE'))

    transcript.comment(
      'pbx2 sets the same device in its own feed. Each node folds the two entries.',
    )
    await scenario.settleAfter(pbx2.node.set('device_state', device, 'RINGING'))

    transcript.comment('pbx1 changes its entry, but the message is lost.')
    cluster.hub.loss = 1
    await pbx1.node.set('device_state', device, 'NOT_INUSE')
    await cluster.pass(1)
    cluster.hub.loss = 0

    transcript.comment(
      'The next heartbeat of pbx1 has the new length, so pbx2 fetches what it lacks.',
    )
    await cluster.pass(settleMs)

    expect(pbx2.node.get('device_state', device)).toBe('RINGING')
    await scenario.expectFile('write.txt')
  })

  test('for a partition that heals', async () => {
    const scenario = new Scenario()
    const { transcript, cluster } = scenario
    const pbx1 = await scenario.startServer()
    const pbx2 = await scenario.startServer()
    await scenario.settleAfter(pbx1.node.set('device_state', device, 'INUSE'))

    transcript.begin('A partition heals')
    transcript.comment(
      'pbx1 publishes PJSIP/alice = "INUSE". The network fails, and no heartbeats arrive.',
    )
    cluster.hub.partition(['pbx1'], ['pbx2'])
    await cluster.pass(settleMs)

    transcript.comment(
      'Both sides keep writing. agent/100 is a lasting key, and pbx2 writes it later.',
    )
    await scenario.settleAfter(pbx1.node.set('shared_db', 'agent/100', 'Ann'))
    await scenario.settleAfter(pbx2.node.set('shared_db', 'agent/100', 'Bob'))
    await scenario.settleAfter(pbx2.node.set('device_state', device, 'RINGING'))

    transcript.comment(
      'The network returns. Both nodes have kept trying to reconnect, and each now fetches the updates',
      'that it missed. The device states are combined, and the later lasting value wins.',
    )
    cluster.hub.heal()
    await cluster.pass(settleMs)

    for (const { node } of [pbx1, pbx2]) {
      expect(node.get('device_state', device)).toBe('RINGINUSE')
      expect(node.get('shared_db', 'agent/100')).toBe('Bob')
    }
    await scenario.expectFile('partition.txt')
  })
})

describe('the transcript of lasting values is up to date', () => {
  const folder = 'src/engine/replication/lasting'
  const key = 'agent/100'

  test('for a deletion that meets an older write', async () => {
    const scenario = new Scenario()
    const { transcript, cluster } = scenario
    const pbx1 = await scenario.startServer()
    const pbx2 = await scenario.startServer()
    cluster.hub.partition(['pbx1'], ['pbx2'])
    await cluster.pass(settleMs)

    transcript.begin('A deletion meets an older write after a partition')
    transcript.comment('pbx1 and pbx2 cannot reach each other. pbx1 writes a lasting key.')
    await scenario.settleAfter(pbx1.node.set('shared_db', key, 'Ann'))

    transcript.comment(
      'Later, pbx2 deletes the key. It knows no value for the key, but writes a tombstone anyway,',
      'because an earlier write may not have reached it yet.',
    )
    await scenario.settleAfter(pbx2.node.unset('shared_db', key))

    transcript.comment(
      'The network returns, and each node fetches the updates that it missed. The tombstone has the',
      'later timestamp, so it wins on both nodes: pbx1 drops the value, and pbx2 never shows it.',
    )
    cluster.hub.heal()
    await cluster.pass(settleMs)

    transcript.comment(
      'Both nodes have superseded the dot of the write, which can therefore never take effect again.',
    )
    for (const { name, node } of [pbx1, pbx2]) {
      transcript.addRegisters(name, node, 'shared_db')
      expect(node.get('shared_db', key)).toBeUndefined()
    }
    await scenario.expectFile('deletion.txt', folder)
  })

  test('for a value that expires while its writer is down', async () => {
    const scenario = new Scenario()
    const { transcript, cluster } = scenario
    const pbx1 = await scenario.startServer()
    const pbx2 = await scenario.startServer()

    transcript.begin('A value expires while its writer is down')
    transcript.comment('pbx1 writes a lasting key with a time to live, and then loses power.')
    await pbx1.node.set('shared_db', key, 'Ann', { ttlMs: 60_000 })
    await cluster.pass(1000)
    pbx1.kill({ power: true })
    await cluster.pass(58_000)
    transcript.addRegisters('pbx2', pbx2.node, 'shared_db')

    transcript.comment(
      'The value has outlived its writer. After 60 s on its own monotonic clock, pbx2 is certain that',
      'the time to live has passed. It replaces the value with a tombstone, and needs no message for that.',
    )
    await cluster.pass(settleMs)
    transcript.addRegisters('pbx2', pbx2.node, 'shared_db')

    transcript.comment(
      'The next incarnation, pbx1#2, finds the value on its disk. By the wall clock, the value has expired.',
      'That clock may be wrong, so the node only hides the value, and keeps it in its register.',
    )
    await pbx1.start({}, (node) => transcript.watchEvents('pbx1#2', node))
    transcript.addRegisters('pbx1#2', pbx1.node, 'shared_db')

    transcript.comment(
      'The nodes exchange their feeds. The tombstone is in neither, so only the Merkle diff finds it.',
      'The old value travels to pbx2 too, but its dot is superseded there. No node shows it again.',
    )
    await cluster.pass(settleMs)
    transcript.addRegisters('pbx1#2', pbx1.node, 'shared_db')

    expect(pbx1.node.get('shared_db', key)).toBeUndefined()
    await scenario.expectFile('expiry.txt', folder)
  })
})
