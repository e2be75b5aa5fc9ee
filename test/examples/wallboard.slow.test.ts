/** Runs the wallboard of the manual's library guide beside a daemon, on loopback. */
import { spawn } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test } from 'vitest'
import { ApiClient } from '../../src/app/api/client/client.ts'
import { cli, startNode } from '../support/cli.ts'
import { makeTempDirectory } from '../support/machine.ts'
import { example, root } from '../support/manual-pages.ts'

const directory = makeTempDirectory()

describe("the manual's wallboard", () => {
  test('shows the lamps of a PBX with a key file, and passes its check', async () => {
    const dataDirectory = join(directory, 'pbx')
    const onPbx = (...args: string[]) => cli([...args, '--data-dir', dataDirectory])
    const config = join(directory, 'lampfield.conf')
    await cli(['keygen', join(directory, 'cluster.key')])
    writeFileSync(config, '[general]\nkey_file = cluster.key\n[reducers]\nlatest = Custom:night*\n')
    const pbx = await startNode(dataDirectory, ['--config', config])
    onTestFinished(async () => void (await pbx.stop()))
    await onPbx('set', 'Custom:night', 'INUSE')
    await onPbx('set', 'PJSIP/101', 'RINGING')
    await onPbx('mwi', 'set', '101', '2')

    // The example finds the PBX by mDNS, which would leave this machine.
    const { addresses } = await new ApiClient(dataDirectory).request('getNode')
    const loopback = `mdns: false, listen: ['127.0.0.1:0'], peers: ${JSON.stringify(addresses)},`
    const program = example('library.md', 'readFileSync')
      .replace("from 'lampfield'", `from ${JSON.stringify(join(root, 'src/index.ts'))}`)
      .replace('createNode({', `$& ${loopback}`)
    writeFileSync(join(directory, 'wallboard.mts'), program)

    const args = ['--import', import.meta.resolve('tsx'), 'wallboard.mts']
    const wallboard = spawn(process.execPath, args, { cwd: directory })
    onTestFinished(() => void wallboard.kill())
    let output = ''
    for (const stream of [wallboard.stdout, wallboard.stderr]) {
      stream.setEncoding('utf8').on('data', (chunk: string) => (output += chunk))
    }

    await expect
      .poll(() => output.trim().split('\n').toSorted())
      .toEqual(['Custom:night INUSE', 'PJSIP/101 RINGING'])
    await expect.poll(() => onPbx('check', '--others', '1')).toMatchObject({ code: 0 })
  })
})
