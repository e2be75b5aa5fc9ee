import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { build } from 'esbuild'
import type { AnyChannel } from 'lampfield'
import { assertReducerLaws } from 'lampfield/testing'
import { describe, expect, test } from 'vitest'
import { makeTempDirectory } from '../support/machine.ts'
import { toTuple } from '../support/tuple.ts'
import { startClusterWithShortcuts } from '../support/virtual-cluster.ts'
import { majority, services } from './fragments/own-reducer.ts'
import { jobs, longestWait, report, summary } from './fragments/worker-load.ts'

async function startCluster(...channels: AnyChannel[]) {
  const [cluster, ...servers] = await startClusterWithShortcuts(3, { channels })
  const nodes = toTuple(
    3,
    servers.map(({ node }) => node),
  )
  const eventually = async (condition: () => boolean): Promise<void> =>
    expect(await cluster.until(condition, 30_000)).toBeDefined()
  return { servers, nodes, eventually }
}

const directory = makeTempDirectory()

describe('the fragment', () => {
  test('worker-load counts only live workers', async () => {
    const { servers, nodes, eventually } = await startCluster(jobs, longestWait)
    const [a, b, c] = nodes
    await report(a, 'mail', { jobs: 2, waitMs: 40 })
    await report(b, 'mail', { jobs: 3, waitMs: 900 })
    await eventually(() => summary(c)[0] === 'mail: 5 jobs, longest wait 900 ms')
    servers[1].kill()
    await eventually(() => summary(c)[0] === 'mail: 2 jobs, longest wait 40 ms')
  })

  test('own-reducer follows the majority', async () => {
    assertReducerLaws(majority, (random) => (random() < 0.5 ? 'up' : 'down'), { seed: 1 })
    const { nodes, eventually } = await startCluster(services)
    for (const [index, node] of nodes.entries()) {
      await node.set(services, 'dns', index === 0 ? 'down' : 'up')
    }
    await eventually(() => nodes[0].get(services, 'dns')?.up === 2)
    expect(nodes[0].get(services, 'dns')).toEqual({ state: 'up', up: 2, down: 1 })
    expect(nodes[0].explain(services, 'dns').rule).toBe('2 servers report up and 1 report down.')
  })

  test('two-nodes runs to completion as a bundle without node_modules', async () => {
    const outfile = join(directory, 'program.mjs')
    // Some bundled dependencies are CommonJS, so the ES module bundle has to define `require`.
    const banner = {
      js: "import { createRequire } from 'node:module'; const require = createRequire(import.meta.url)",
    }
    const program = join(import.meta.dirname, 'fragments/two-nodes.ts')
    await build({
      entryPoints: [program],
      outfile,
      bundle: true,
      platform: 'node',
      format: 'esm',
      banner,
      logLevel: 'error',
    })
    const { stdout } = await promisify(execFile)(process.execPath, [outfile], { timeout: 110_000 })
    expect(stdout).toBe('second shows INUSE\nand nothing once first has left\n')
  })
})
