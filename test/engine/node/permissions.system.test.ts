import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { describe, expect, test } from 'vitest'
import { bundle } from '../../support/bundle.ts'
import { makeTempDirectory } from '../../support/machine.ts'

const directory = makeTempDirectory()

describe('under the permission model of Node.js', () => {
  test('a data directory opens without access to /dev/fd', async () => {
    const script = `
      const { createNode } = await import(process.argv[1])
      const node = createNode({ dataDirectory: process.argv[2], mdns: false, listen: ['127.0.0.1:0'] })
      await node.start()
      await node.set('device_state', 'Custom:night', 'INUSE')
      await node.stop()
      await node.start()
      console.log(node.get('device_state', 'Custom:night'))
      await node.stop()`
    // /etc/alpine-release must be readable, because the loader of LevelDB's native addon checks for
    // it.
    const readable = [join(import.meta.dirname, '../../..'), directory, '/etc/alpine-release']
    const flags = [
      '--permission',
      '--allow-addons',
      '--allow-net',
      ...readable.map((path) => `--allow-fs-read=${path}`),
      `--allow-fs-write=${directory}`,
    ]

    const args = ['--input-type=module', '-e', script, await bundle('src/index.ts'), directory]
    const { stdout } = await promisify(execFile)(process.execPath, [...flags, ...args])
    expect(stdout).toBe('INUSE\n')
  })
})
