import { execFileSync, spawn } from 'node:child_process'
import { hash } from 'node:crypto'
import { once } from 'node:events'
import { rename } from 'node:fs/promises'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { setTimeout } from 'node:timers/promises'
import * as dns from 'dns-packet'
import { describe, expect, test } from 'vitest'
import { fullTest } from '../../support/full-level.ts'
import { hasPrerequisites, makeTempDirectory } from '../../support/machine.ts'
import type { ProcessContext } from '../../support/server-process.ts'
import { createContainer, createHosts, ip, Lan } from '../../support/lan.ts'
import { expectWithin, hasJoined, NodeProcess } from '../../support/servers.ts'
import { toTuple } from '../../support/tuple.ts'

const parent = makeTempDirectory()

const networks: Readonly<
  Record<
    string,
    { readonly addressOf?: (number: number) => string; readonly prepare?: (host: string) => void }
  >
> = {
  'without a default route': {},
  'on the second network card, while the first one has the default route': {
    prepare(host) {
      ip(`-n ${host} link add wan up type veth peer name router`)
      ip(`-n ${host} link set router up`)
      ip(`-n ${host} address add 192.168.7.2/24 dev wan`)
      ip(`-n ${host} route add default via 192.168.7.1 dev wan`)
    },
  },
  'on the last of 25 networks, without IPv6': {
    prepare(host) {
      ip(`netns exec ${host} sysctl -qw net.ipv6.conf.all.disable_ipv6=1`)
      for (let number = 1; number < 25; number += 1) {
        ip(`-n ${host} link add docker${number} up type veth peer name container${number}`)
        ip(`-n ${host} link set container${number} up`)
        ip(`-n ${host} address add 172.17.${number}.1/24 dev docker${number}`)
      }
      // Move the LAN address to a new interface, so that it is listed after the Docker bridges.
      // Interfaces are listed in the order of their creation.
      ip(`-n ${host} address flush dev eth0`)
      ip(`-n ${host} link add office up link eth0 type macvlan`)
      ip(`-n ${host} address add 10.77.0.${host.at(-1)}/24 dev office`)
    },
  },
  'with public IPv4 addresses': { addressOf: (number) => `198.18.5.${number}/24` },
  'with global IPv6 addresses': { addressOf: (number) => `2a01:4f8:1::${number}/64` },
  'with private IPv6 addresses': { addressOf: (number) => `fd77::${number}/64` },
}

describe('servers on real networks', () => {
  test.for(Object.entries(networks))(
    'discover each other without settings %s',
    async ([name, { addressOf, prepare }], t) => {
      const { hosts } = new Lan(t, 2, addressOf)
      for (const host of hosts) prepare?.(host)
      const servers = await Promise.all(
        hosts.map((host) => NodeProcess.start(t, { host, mdns: true })),
      )
      await expectWithin(
        5000,
        `two servers meet ${name}`,
        Promise.all(servers.map((server) => server.until(hasJoined, 2))),
      )
    },
  )

  fullTest('discover a peer that only answers queries, as libp2p specifies', async (t) => {
    const [here, there] = createHosts(t, 2)
    for (const host of [here, there]) ip(`-n ${host} route add default dev eth0`)
    const other = await NodeProcess.start(t, { host: there, cluster: 'office' })
    const address = await other.run(({ node }) => `${node.addresses()[0]}/p2p/${node.peer}`)
    const tag = `_lampfield-${hash('sha1', 'office').slice(0, 8)}._udp.local`
    // This answer tests `@libp2p/mdns` specifically: the supplement neither sends queries nor reads
    // additional records.
    const answer = dns.encode({
      type: 'response',
      answers: [{ name: tag, type: 'PTR', data: `other.${tag}` }],
      additionals: [{ name: `other.${tag}`, type: 'TXT', data: `dnsaddr=${address}` }],
    })
    await other.run(async (_, packet) => {
      const socket = process.getBuiltinModule('dgram').createSocket('udp4', (message) => {
        if (message[2]! < 0x80) socket.send(packet, 5353, '224.0.0.251')
      })
      await new Promise<void>((resolve) => socket.bind(5353, resolve))
      socket.addMembership('224.0.0.251')
    }, answer)
    const server = await NodeProcess.start(t, { host: here, cluster: 'office', mdns: true })
    await expect.poll(() => server.run(hasJoined, 2), { timeout: 20_000 }).toBe(true)
  })

  fullTest('stay connected over public addresses after their seed has died', async (t) => {
    const { hosts } = new Lan(t, 3, (number) => `198.18.5.${number}/24`)
    const [seed, ...servers] = await Promise.all(
      hosts.map((host) => NodeProcess.start(t, { host, peers: ['198.18.5.1:4001'] })),
    )
    await Promise.all(servers.map((server) => server.until(hasJoined, 3)))
    await Promise.all(
      servers.map((server) =>
        server.until(({ node }) => node.members().every(({ connected }) => connected)),
      ),
    )
    seed!.signal('SIGKILL')
    await Promise.all(
      servers.map((server) =>
        server.until(({ node }) => node.members().some(({ status }) => status === 'dead')),
      ),
    )
    await setTimeout(2000)
    for (const server of servers) expect(await server.run(hasJoined, 2)).toBe(true)
  })

  fullTest('stay alive when a firewall rejects connections between two of three', async (t) => {
    if (!hasPrerequisites('root', 'nft')) t.skip()
    const { hosts } = new Lan(t, 3)
    const servers = await Promise.all(
      hosts.map((host) => NodeProcess.start(t, { host, mdns: true })),
    )
    await Promise.all(
      servers.map((server) =>
        server.until(
          ({ node }) =>
            node.members().length === 3 && node.members().every(({ connected }) => connected),
        ),
      ),
    )
    // Let the cluster become idle before the firewall is enabled.
    await setTimeout(4000)
    // Reject both new connections and every packet of the existing connection with a TCP reset.
    const chain = (hook: string): string =>
      `chain ${hook} { type filter hook ${hook} priority 0; ip saddr 10.77.0.2 meta l4proto tcp reject with tcp reset; };`
    execFileSync('ip', [
      'netns',
      'exec',
      hosts[0]!,
      'nft',
      `table inet filter { ${chain('input')} }`,
    ])
    const hasLostOneConnection = ({ node }: ProcessContext): boolean =>
      node.members().filter(({ connected }) => connected).length === 2
    await Promise.all(servers.slice(0, 2).map((server) => server.until(hasLostOneConnection)))
    await setTimeout(8000)
    for (const server of servers) {
      expect(await server.run(hasJoined, 3)).toBe(true)
      expect(
        await server.run(({ events }) =>
          events.filter(({ type, detail }) => type === 'member' && detail.to === 'dead'),
        ),
      ).toEqual([])
    }
  })

  fullTest('are discovered only on the interface that they listen on', async (t) => {
    const [phones, office] = [new Lan(t, 2), new Lan(t, 2, (number) => `10.78.0.${number}/24`)]
    const [dualHomedHost, phone] = toTuple(2, phones.hosts)
    // Give the first host an interface on both networks.
    ip(`-n ${office.hosts[0]} link set eth0 name eth1 netns ${dualHomedHost}`)
    // Use a /32 address, as many hosting providers do, so that the subnet cannot be derived from
    // it. The same is true of an interface that has only just come up.
    ip(`-n ${dualHomedHost} address add 10.78.0.1/32 dev eth1`)
    ip(`-n ${dualHomedHost} link set eth1 up`)
    ip(`-n ${dualHomedHost} route add 10.78.0.0/24 dev eth1`)
    // Let another process join the mDNS group on the second interface, as Avahi would.
    const listen = `const socket = require('dgram').createSocket({ type: 'udp4', reuseAddr: true })
    socket.bind(5353, () => console.log(socket.addMembership('224.0.0.251', '10.78.0.1')))`
    const avahi = spawn('ip', ['netns', 'exec', dualHomedHost, process.execPath, '-e', listen])
    t.onTestFinished(() => void avahi.kill())
    await once(avahi.stdout, 'data')
    const first = await NodeProcess.start(t, {
      host: dualHomedHost,
      mdns: true,
      listen: ['10.77.0.1'],
    })
    const outsider = await NodeProcess.start(t, { host: office.hosts[1]!, mdns: true })
    const second = await NodeProcess.start(t, { host: phone, mdns: true })
    await Promise.all([first, second].map((server) => server.until(hasJoined, 2)))
    // The outsider must discover nothing. Otherwise it would report a server that it cannot reach.
    await outsider.until(async ({ node }) =>
      (await node.check()).alarms.some((text) => text.startsWith('No other server was discovered')),
    )
    expect(await first.run(({ node }) => node.members().length)).toBe(2)
  })

  fullTest('use an interface that appears later', async (t) => {
    const { hosts } = new Lan(t, 2)
    for (const host of hosts) ip(`-n ${host} address flush dev eth0`)
    const servers = await Promise.all(
      hosts.map((host) => NodeProcess.start(t, { host, mdns: true })),
    )
    for (const [index, host] of hosts.entries()) {
      ip(`-n ${host} address add 10.77.0.${index + 1}/24 dev eth0`)
    }
    await expectWithin(
      8000,
      'two servers meet on a card that appears later',
      Promise.all(servers.map((server) => server.until(hasJoined, 2))),
    )
  })

  test('reconnect after a change of address, while states keep changing', async (t) => {
    const { hosts } = new Lan(t, 2)
    const [moving, other] = await Promise.all(
      hosts.map((host) => NodeProcess.start(t, { host, mdns: true })),
    )
    await other!.until(hasJoined, 2)
    await moving!.run(
      ({ node }) =>
        void setInterval(() => void node.set('device_state', 'PJSIP/alice', 'INUSE'), 200),
    )
    ip(`-n ${hosts[0]} address delete 10.77.0.1/24 dev eth0`)
    ip(`-n ${hosts[0]} address add 10.77.0.9/24 dev eth0`)
    await other!.until(({ node }) =>
      node
        .members()
        .some(({ connected, addresses }) => connected && addresses.join().includes('10.77.0.9')),
    )
    await other!.until(({ node }) => node.get('device_state', 'PJSIP/alice') === 'INUSE')
  })

  fullTest('are distinct in containers with the same IP and MAC address', async (t) => {
    if (!hasPrerequisites('root', 'nft')) t.skip()
    const { hosts } = new Lan(t, 2)
    const containers = hosts.map((host) => createContainer(t, host))
    // Both containers would use the same data directory path, but here they share one file system.
    // Create the first directory at that path, and then move it aside.
    const [directory, moved] = toTuple(
      2,
      ['data', 'moved'].map((name) => join(parent, name)),
    )
    const before = await NodeProcess.start(t, { host: containers[0]!, dataDirectory: directory })
    await before.run(({ node }) => node.stop())
    await rename(directory, moved)
    const servers = await Promise.all(
      [moved, directory].map((dataDirectory, index) =>
        NodeProcess.start(t, {
          host: containers[index]!,
          mdns: true,
          peers: [`10.77.0.${2 - index}`],
          dataDirectory,
        }),
      ),
    )
    await Promise.all(servers.map((server) => server.until(hasJoined, 2)))
    await servers[0]!.run(({ node }) => node.set('device_state', 'Custom:door', 'INUSE'))
    await servers[1]!.until(({ node }) => node.get('device_state', 'Custom:door') === 'INUSE')
    expect(await servers[1]!.run(({ node }) => node.check())).toMatchObject({
      agreed: true,
      alarms: [],
    })
  })

  fullTest(
    'let one node send the mDNS announcements, and a new server still finds them all',
    async (t) => {
      const { hosts } = new Lan(t, 5)
      for (const host of hosts) ip(`-n ${host} route add default dev eth0`)
      const servers = await Promise.all(
        hosts.slice(0, 4).map((host) => NodeProcess.start(t, { host, mdns: true })),
      )
      await Promise.all(servers.map((server) => server.until(hasJoined, 4)))
      await setTimeout(4000)
      const printSendersScript = `dgram.createSocket('udp4', (_, { address }) => console.log(address)).bind(5353, function () { this.addMembership('224.0.0.251') })`
      const listener = spawn('ip', [
        'netns',
        'exec',
        hosts[4]!,
        'timeout',
        '22',
        process.execPath,
        '-e',
        printSendersScript,
      ])
      const senders = (await text(listener.stdout)).trim().split('\n')
      // Allow some extra packets, because the other nodes may announce once more before they hear the
      // first node again.
      expect(senders.length).toBeGreaterThanOrEqual(3)
      expect(senders.length).toBeLessThan(12)
      expect(new Set(senders.slice(-2)).size).toBe(1)
      await (await NodeProcess.start(t, { host: hosts[4]!, mdns: true })).until(hasJoined, 5)
    },
  )
})
