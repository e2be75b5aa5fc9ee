/** Asterisk's res_corosync on test servers, with a corosync daemon on each of them. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { until } from '../wait.ts'
import type { PbxServer } from './server.ts'

/** Debian's Asterisk lacks the module, so this is why tests and the bench usually leave it out. */
export const corosyncRequirement =
  'it needs a system with res_corosync.so and corosync in ASTERISK_ROOT'

const libraryDirectories = ['lib', 'lib64', 'lib/x86_64-linux-gnu', 'lib/aarch64-linux-gnu']

/** Whether the system in `ASTERISK_ROOT` has both the module and the daemon. */
export function hasCorosync(): boolean {
  const root = process.env['ASTERISK_ROOT']
  if (root === undefined) return false

  const hasModule = libraryDirectories.some((directory) =>
    existsSync(join(root, 'usr', directory, 'asterisk/modules/res_corosync.so')),
  )
  return hasModule && existsSync(join(root, 'usr/sbin/corosync'))
}

/**
 * Makes the servers of one `Lan`, in the order of its hosts, share device and mailbox states
 * through corosync. It starts or restarts each Asterisk, and resolves when all know each other.
 */
export async function startCorosync(servers: readonly PbxServer[]): Promise<void> {
  await Promise.all(servers.map((server) => startDaemon(server, servers)))

  for (const server of servers) {
    await server.write('/etc/asterisk/res_corosync.conf', moduleConfiguration)
    await server.killAsterisk()
  }

  // The module announces its entity ID only once, and clears the states of a departed server only
  // if it has received that announcement. So the Asterisks start in turn, in a complete cluster.
  for (const server of servers) await server.startAsterisk()
  for (const server of servers) {
    await until(async () => {
      const log = await server.run('cat /var/log/asterisk/messages*')
      return (log.match(/joined the cluster/g) ?? []).length >= servers.length - 1
    })
  }
}

/** Resolves when the daemon has all servers as members. */
async function startDaemon(server: PbxServer, servers: readonly PbxServer[]): Promise<void> {
  // A server shares /dev with this machine, where a killed daemon would leave its shared memory.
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

/** The default timeouts, with encryption. Real-time priority would affect the whole machine. */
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
