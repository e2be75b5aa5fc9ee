import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { expect, test } from 'vitest'
import { generatePrivateKey } from '../../../src/engine/network/identity.ts'

test('a garbage collection while the key of a node is exported does not hang its start', async () => {
  // Export keys many times with a small heap, so that a garbage collection is bound to happen
  // during an export.
  const program = `
    import { ${generatePrivateKey.name} as generate } from './src/engine/network/identity.ts'
    for (let keys = 0; keys < 300; keys += 1) {
      const key = generate()
      for (let exports = 0; exports < 300; exports += 1) key.export({ format: 'jwk' })
    }
    console.log('done')`
  const flags = ['--max-semi-space-size=1', '--import=tsx', '--input-type=module', '--eval']

  const { stdout } = await promisify(execFile)(process.execPath, [...flags, program], {
    timeout: 120_000,
  })

  expect(stdout).toBe('done\n')
})
