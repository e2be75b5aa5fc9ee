import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import type { Product } from './product.ts'

const program = '/usr/sbin/corosync'

/**
 * A closed process group (CPG), through a small program in C beside the worker. CPG keeps nothing:
 * as in Asterisk's res_corosync, every member would repeat its states when another one joins.
 */
const corosyncWith = (messages: 'single' | 'packed'): Product => ({
  encryption: 'AES-256, SHA-256',
  keeper: 'none',
  files: {
    [program]: 'corosync',
    '/usr/include/corosync/cpg.h': 'libcpg-dev',
    '/usr/bin/gcc': 'gcc',
  },
  takesBursts: true,
  reportsDeath: messages === 'single',
  async join({ addresses, directory }, seen) {
    const [key, configuration, client] = [
      join(directory, 'key'),
      join(directory, 'corosync.conf'),
      join(directory, 'cpg-client'),
    ]
    writeFileSync(key, Buffer.alloc(128, 'bench'))
    writeFileSync(configuration, configure(addresses, key))
    // Where the daemon keeps its lock file, its shared memory and its state. The worker has mounts
    // of its own.
    for (const place of ['/run', '/dev/shm', '/var/lib/corosync']) {
      execFileSync('mount', ['-t', 'tmpfs', 'none', place])
    }
    spawn(program, ['-f', '-c', configuration], { stdio: 'ignore' })
    execFileSync('gcc', ['-O2', '-o', client, 'bench/products/cpg-client.c', '-lcpg'])
    const { stdin, stdout } = spawn(client, [messages], { stdio: ['pipe', 'pipe', 'inherit'] })
    const lines = createInterface({ input: stdout })
    lines.on('line', (line) => {
      const [key = '', value] = line.split(' ')
      seen(key, value)
    })
    await once(lines, 'line')
    return (key, value) => void stdin.write(`${key} ${value}\n`)
  },
})

/** A message for each change, as in res_corosync. */
export const corosync: Product = corosyncWith('single')
export const corosyncPacked: Product = corosyncWith('packed')

/** The defaults, but for real-time priority, which the bench may not use. */
const configure = (addresses: readonly string[], key: string): string => `totem {
  version: 2
  cluster_name: bench
  transport: knet
  crypto_cipher: aes256
  crypto_hash: sha256
  keyfile: ${key}
}
system {
  sched_rr: no
  move_to_root_cgroup: no
}
logging {
  to_syslog: no
}
nodelist {
${addresses.map((address, number) => `  node {\n    ring0_addr: ${address}\n    nodeid: ${number + 1}\n    name: node${number}\n  }`).join('\n')}
}
`
