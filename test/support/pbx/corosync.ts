/** Sets up Asterisk's res_corosync on test servers, with a corosync daemon on each of them. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { until } from '../wait.ts'
import type { PbxServer } from './server.ts'

/**
 * The reason given when res_corosync tests and benchmarks are skipped. That is the usual case,
 * because Debian's Asterisk lacks the module.
 */
export const corosyncRequirement =
  'it needs a system with res_corosync.so and corosync in ASTERISK_ROOT'

const libraryDirectories = ['lib', 'lib64', 'lib/x86_64-linux-gnu', 'lib/aarch64-linux-gnu']

/** Returns whether the system in `ASTERISK_ROOT` has both res_corosync and the corosync daemon. */
export function hasCorosync(): boolean {
  const root = process.env['ASTERISK_ROOT']
  if (root === undefined) return false

  const hasModule = libraryDirectories.some((directory) =>
    existsSync(join(root, 'usr', directory, 'asterisk/modules/res_corosync.so')),
  )
  return hasModule && existsSync(join(root, 'usr/sbin/corosync'))
}

/**
 * Makes servers share device and mailbox states through corosync. `servers` must be in the order of
 * the hosts of their `Lan`. Restarts each Asterisk, and resolves once all have seen each other
 * join.
 */
export async function startCorosync(servers: readonly PbxServer[]): Promise<void> {
  await Promise.all(servers.map((server) => startDaemon(server, servers)))

  for (const server of servers) {
    await server.write('/etc/asterisk/res_corosync.conf', moduleConfiguration)
    await server.killAsterisk()
  }

  // Start the Asterisks one at a time, after the corosync cluster is complete. The module announces
  // its entity ID only once, and clears a departed server's states only if it received that
  // announcement.
  for (const server of servers) await server.startAsterisk()
  for (const server of servers) {
    await until(async () => {
      const log = await server.run('cat /var/log/asterisk/messages*')
      return (log.match(/joined the cluster/g) ?? []).length >= servers.length - 1
    })
  }
}

/** Starts corosync on a server, and waits until all servers have joined its membership. */
async function startDaemon(server: PbxServer, servers: readonly PbxServer[]): Promise<void> {
  // Mount a private /dev/shm. The server shares /dev with the test machine, where a killed corosync
  // would leave its shared memory behind.
  await server.run('mount -t tmpfs tmpfs /dev/shm')
  await server.write('/etc/corosync/authkey', 'test'.repeat(64))
  await server.write('/etc/corosync/corosync.conf', daemonConfiguration(servers))
  server.spawn(['corosync', '-f']).stdout!.resume()

  await until(async () => {
    const members = await server.run('corosync-cmapctl runtime.members || true')
    return members.match(/= joined/g)?.length === servers.length
  })
}

const moduleConfiguration = `[general]
publish_event = device_state
subscribe_event = device_state
publish_event = mwi
subscribe_event = mwi
`

/**
 * Builds a corosync.conf with default timeouts and encryption. Real-time scheduling is turned off,
 * because it would affect the whole test machine.
 */
const daemonConfiguration = (servers: readonly PbxServer[]): string => `totem {
  version: 2
  cluster_name: asterisk
  crypto_cipher: aes256
  crypto_hash: sha256
}
system {
  sched_rr: no
  move_to_root_cgroup: no
}
logging {
  to_syslog: no
}
uidgid {
  uid: asterisk
  gid: asterisk
}
nodelist {
${servers.map(({ name }, index) => nodeSection(name, index + 1)).join('')}}
`

const nodeSection = (name: string, number: number): string => `  node {
    name: ${name}
    nodeid: ${number}
    ring0_addr: 10.77.0.${number}
  }
`
