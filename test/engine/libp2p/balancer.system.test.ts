/** Tests replicas whose only peer is one virtual address, as in Docker Swarm. */
import { execFileSync } from 'node:child_process'
import { describe, test } from 'vitest'
import { Lan } from '../../support/lan.ts'
import { hasPrerequisites } from '../../support/machine.ts'
import { NodeProcess } from '../../support/servers.ts'

const addressOf = (number: number): string => `10.77.0.${number}`

/** Forwards the connections of each replica to all replicas in turn, beginning with its first target. */
function balance(balancer: string, firstTargets: readonly number[]): void {
  const count = firstTargets.length
  const rules = firstTargets.map((first, index) => {
    const turns = firstTargets.map(
      (_, turn) => `${turn} : ${addressOf(((first - 1 + turn) % count) + 1)}`,
    )
    return `ip saddr ${addressOf(index + 1)} tcp dport 4001 dnat to numgen inc mod ${count} map { ${turns.join()} };`
  })
  const table = `table ip nat {
    chain inbound { type nat hook prerouting priority -100; ${rules.join(' ')} }
    chain outbound { type nat hook postrouting priority 100; masquerade; }
  }`
  const script = 'echo 1 >/proc/sys/net/ipv4/ip_forward && nft "$1"'
  execFileSync('ip', ['netns', 'exec', balancer, 'sh', '-c', script, 'sh', table])
}

describe
  .runIf(hasPrerequisites('root', 'ip', 'nft'))
  .concurrent('replicas behind a balancer', () => {
    test.for([
      { first: 'in pairs', firstTargets: [2, 1, 4, 3] },
      { first: 'with themselves', firstTargets: [1, 2] },
    ])('become one cluster, although they first connect $first', async ({ firstTargets }, t) => {
      const count = firstTargets.length
      const { hosts } = new Lan(t, count + 1)
      const servers = await Promise.all(
        hosts.slice(0, count).map((host) => NodeProcess.start(t, { host, mdns: false })),
      )
      balance(hosts[count]!, firstTargets)

      const peer = `/ip4/${addressOf(count + 1)}/tcp/4001`
      await Promise.all(
        servers.map((server) => server.run(({ node }, each) => node.usePeers([each]), peer)),
      )
      for (const server of servers) {
        await server.until(({ node }, all) => node.stats()['members_alive'] === all, count)
      }
    })

    test('a new one has the values when it is ready, although it first reaches itself', async (t) => {
      const { hosts } = new Lan(t, 3)
      balance(hosts[2]!, [2, 2])
      const options = { mdns: false, channels: ['shared_db'] }
      const old = await NodeProcess.start(t, { ...options, host: hosts[0]! })
      await old.run(({ node }) => node.set('shared_db', 'site/mode', 'night'))
      await old.until(({ node }) => node.isReady())

      const added = await NodeProcess.start(t, {
        ...options,
        host: hosts[1]!,
        peers: [addressOf(3)],
      })
      await added.until(({ node }) => node.isReady())
      const mode = await added.run(({ node }) => node.get('shared_db', 'site/mode'))
      t.expect(mode).toBe('night')
    })
  })
