/** Runs the library under Bun, in a cluster with a node that runs under Node.js. */
import { execFileSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { root } from '../../support/manual-pages.ts'
import { NodeProcess } from '../../support/servers.ts'

describe('a node under Bun', () => {
  test('exchanges states with one under Node.js, with a cluster key', async (t) => {
    // Install Bun on demand, because it is too large to be a development dependency.
    const [directory, name] = [
      join(root, 'node_modules/.cache/bun'),
      `@oven/bun-linux-${process.arch === 'arm64' ? 'aarch64' : 'x64'}`,
    ]
    execFileSync(
      'npm',
      [
        'install',
        '--prefix',
        directory,
        '--prefer-offline',
        '--no-audit',
        '--no-fund',
        `${name}@1.5.0`,
      ],
      { stdio: 'pipe' },
    )
    const server = await NodeProcess.start(t, { cluster: 'bun', clusterKey: new Uint8Array(32) })
    // Publish enough states for a long message, since only those use the cipher that Bun may lack.
    const peers = await server.run(async ({ node }) => {
      for (let number = 0; number < 500; number += 1) {
        await node.set('device_state', `PJSIP/${number}`, 'INUSE')
      }
      return node.addresses()
    })
    const program = `import { createNode } from '${root}/src/index.ts'
    const node = createNode({ cluster: 'bun', mdns: false, listen: ['127.0.0.1:0'], peers: ${JSON.stringify(peers)}, clusterKey: new Uint8Array(32) })
    await node.start()
    await node.until(() => node.list('device_state').length === 500)
    for (let number = 0; number < 500; number += 1) await node.set('mwi', number + '@default', { newMessages: 1, oldMessages: 0 })
    await node.settled()
    await node.stop()
    console.log(typeof Bun)`
    writeFileSync(join(directory, 'program.ts'), program)
    const bun = join(directory, 'node_modules', name, 'bin/bun')
    expect(
      execFileSync(bun, ['program.ts'], { cwd: directory, encoding: 'utf8', timeout: 60_000 }),
    ).toBe('object\n')
    await server.until(({ node }) => node.list('mwi').length === 500)
  })
})
