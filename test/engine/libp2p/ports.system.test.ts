/** Checks that a node listens only on TCP ports that the administrator knows about. */
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { bundle, bundleRevision } from '../../support/bundle.ts'
import { createHosts } from '../../support/lan.ts'
import { hasPrerequisites, makeTempDirectory } from '../../support/machine.ts'
import { lastRelease, revisions } from '../../support/releases.ts'
import { until } from '../../support/wait.ts'

const directory = makeTempDirectory()
const currentProgram = await bundle('src/app/cli/main.ts')

/** Starts a daemon on a host and stops it again. Returns its listening TCP ports and its log. */
async function startAndListPorts(program: string, host: string) {
  const start = [process.execPath, program, 'start', '--data-dir', join(directory, host)]
  const node = spawn('ip', ['netns', 'exec', host, ...start], {
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  const exit = once(node, 'exit')
  let log = ''
  node.stdout.on('data', (chunk) => (log += chunk))
  try {
    await until(() => /the cluster key is in|is open: everyone/.test(log))
    const sockets = execFileSync('ip', ['netns', 'exec', host, 'ss', '-Hltn'], { encoding: 'utf8' })
    const ports = new Set(sockets.match(/(?<=:)\d+(?= )/g)!.map(Number))
    return { ports: [...ports].sort((a, b) => a - b), log }
  } finally {
    node.kill()
    await exit
  }
}

describe('the number of listening ports', () => {
  test.runIf(hasPrerequisites('root', 'ip'))(
    'is one for a new data directory, across restarts',
    async (t) => {
      const [host] = createHosts(t, 1)
      for (let start = 0; start < 2; start++) {
        const { ports, log } = await startAndListPorts(currentProgram, host)
        expect(ports).toEqual([4001])
        expect(log).toContain('listens on TCP port 4001 for other nodes, UDP port 5353 for mDNS')
      }
    },
  )

  test.runIf(hasPrerequisites('root', 'ip'))(
    'is one for a data directory of 0.5.0 too, also after a downgrade',
    async (t) => {
      const [host] = createHosts(t, 1)
      const before = await startAndListPorts(await bundleRevision(revisions['0.5']), host)
      expect(before.ports).toHaveLength(2)

      for (const program of [currentProgram, await bundleRevision(revisions[lastRelease])]) {
        expect((await startAndListPorts(program, host)).ports).toEqual([4001])
      }
    },
  )
})
