import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { describe, expect, test } from 'vitest'
import { bundle } from '../support/bundle.ts'

describe('a virtual node', () => {
  test('stops although the mock timers of node:test were enabled before the import', async () => {
    const script = `
      import { mock } from 'node:test'
      mock.timers.enable()
      const { VirtualCluster } = await import(${JSON.stringify(await bundle('src/testing.ts'))})

      const cluster = new VirtualCluster({ seed: 1 })
      const [{ node }] = await cluster.add(2, { channels: ['shared_db'] })
      await cluster.settle()
      await node.set('shared_db', 'site/mode', 'night')
      await node.stop()
      console.log(node.status)`

    const args = ['--input-type=module', '--eval', script]
    const { stdout } = await promisify(execFile)(process.execPath, args)

    expect(stdout).toContain('stopped')
  })
})
