/**
 * Tests which peers a node without a cluster key admits. All hosts are network namespaces, some of
 * them with addresses that Lampfield treats as public.
 */
import { execFileSync } from 'node:child_process'
import { mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { describe, expect, test, type TestContext } from 'vitest'
import { ip, Lan, connectByRouter } from '../../support/lan.ts'
import { toTuple } from '../../support/tuple.ts'
import { sleep } from '../../support/wait.ts'
import type { ProcessContext } from '../../support/server-process.ts'
import { hasJoined, NodeProcess } from '../../support/servers.ts'

/**
 * Creates three routed networks of two hosts each: the public 203.0.113.0/24 and 198.51.100.0/24,
 * and the non-public 100.64.0.0/24.
 */
function createRoutedNetworks(t: TestContext) {
  const lans = ['203.0.113', '198.51.100', '100.64.0'].map(
    (network) => new Lan(t, 2, (number) => `${network}.${number}/24`),
  )
  connectByRouter(t, lans)
  return toTuple(
    3,
    lans.map(({ hosts }) => toTuple(2, hosts)),
  )
}

const refusals = ({ warnings }: ProcessContext): string[] =>
  warnings.filter((warning) => warning.includes('was refused'))
const alarms = ({ node }: ProcessContext): string => node.members()[0]!.alarms.join()
const knownOnlyOptions = { admit: 'known', mdns: true } as const

describe('admission without a cluster key', () => {
  test('admit = known accepts only local and private addresses', async (t) => {
    const [[here, sameLanHost], [far], [vpn]] = createRoutedNetworks(t)
    const server = await NodeProcess.start(t, { ...knownOnlyOptions, host: here })
    await server.run(({ node }) => node.set('device_state', 'PJSIP/alice', 'INUSE'))
    const outsider = await NodeProcess.start(t, { host: far, peers: ['203.0.113.1'] })
    await outsider.run(({ node }) => node.set('device_state', 'Custom:night', 'INUSE'))
    await NodeProcess.start(t, { ...knownOnlyOptions, host: sameLanHost })
    await NodeProcess.start(t, { host: vpn, peers: ['203.0.113.1'] })
    await server.until(hasJoined, 3)

    // An mDNS announcement from another network must not make the server dial the announced
    // address.
    const announceScript = `const tag = '_lampfield-' + crypto.hash('sha1', 'lampfield').slice(0, 8) + '._udp.local'
    const answers = [{ name: tag, type: 'PTR', data: tag }, { name: tag, type: 'TXT', data: 'dnsaddr=/ip4/198.51.100.1/tcp/4001/p2p/' + process.argv[1] }]
    const socket = dgram.createSocket('udp4')
    socket.send(require('dns-packet').encode({ type: 'response', answers }), 5353, '203.0.113.1', () => socket.close())`
    execFileSync('ip', [
      'netns',
      'exec',
      far,
      process.execPath,
      '-e',
      announceScript,
      await outsider.run(({ node }) => node.peer),
    ])
    await outsider.until(({ node }) => node.members()[0]!.alarms.join().includes('is isolated'))
    await sleep(2000)

    expect(await server.run(refusals)).toEqual([
      expect.stringMatching(/^198\.51\.100\.1 was refused.*lampfield invite/),
    ])
    expect(await server.run(alarms)).toBe('')
    expect(await server.run(({ node }) => node.list('device_state').map(({ key }) => key))).toEqual(
      ['PJSIP/alice'],
    )
    expect(
      await outsider.run(({ node }) => [
        node.members().length,
        node.get('device_state', 'PJSIP/alice'),
      ]),
    ).toEqual([1, undefined])
  })

  test('admit = known accepts a named peer and the servers that it knows', async (t) => {
    const [[here], [peer, other]] = createRoutedNetworks(t)
    // `ip netns exec` mounts the files of this directory over those in /etc.
    mkdirSync(`/etc/netns/${here}`, { recursive: true })
    t.onTestFinished(() => rmSync(`/etc/netns/${here}`, { recursive: true }))
    writeFileSync(`/etc/netns/${here}/hosts`, '198.51.100.1 branch.example\n')
    // Simulate NAT: the two remote hosts can dial the server, but the server cannot dial them.
    for (const host of [peer, other]) {
      ip(
        `netns exec ${host} nft table inet t { chain c { type filter hook input priority 0 ; ip saddr 203.0.113.1 tcp dport 4001 drop ; } ; }`,
      )
    }
    const server = await NodeProcess.start(t, {
      ...knownOnlyOptions,
      host: here,
      peers: ['branch.example'],
    })
    await NodeProcess.start(t, { ...knownOnlyOptions, host: peer, peers: ['203.0.113.1'] })
    await NodeProcess.start(t, { ...knownOnlyOptions, host: other })
    await server.until(
      ({ node }) => node.members().filter(({ connected }) => connected).length === 3,
    )
  })

  test('the default accepts every host, with an alarm on a public address', async (t) => {
    const [[here], [far], [vpn]] = createRoutedNetworks(t)
    const server = await NodeProcess.start(t, { host: here })
    const others = await Promise.all(
      [far, vpn].map((host) => NodeProcess.start(t, { host, peers: ['203.0.113.1'] })),
    )
    await server.until(hasJoined, 3)
    expect(await server.run(alarms)).toMatch(
      /no cluster key.*public address 203\.0\.113\.1.*lampfield invite/,
    )
    expect(await others[1]!.run(alarms)).toBe('')
  })
})
