/** Checks that the commands in messages can be pasted into a shell, whatever a path contains. */
import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { damagedStoreError } from '../../../src/engine/storage/errors.ts'
import { formatSystemdUnit } from '../../../src/app/daemon/systemd.ts'
import { messageOf } from '../../../src/engine/model/error.ts'
import { readSecretFile } from '../../../src/app/user-io/text-file.ts'
import { makeTempDirectory } from '../../support/machine.ts'

const directory = makeTempDirectory()
const awkwardName = `Ann's "PBX" $HOME`

function runCommandIn(message: string, pattern: RegExp): void {
  const [command] = pattern.exec(message)!
  execFileSync('sh', ['-c', command], { cwd: directory, stdio: 'pipe' })
}

describe('the suggested command', () => {
  test('moves a damaged store away', () => {
    const store = join(directory, awkwardName)
    mkdirSync(store)

    runCommandIn(damagedStoreError(store, 'truncated').message, /mv .*(?=\) and start)/)

    expect([existsSync(store), existsSync(`${store}.damaged`)]).toEqual([false, true])
  })

  test('protects a secret file', async () => {
    const file = join(directory, `${awkwardName}.key`)
    writeFileSync(file, 'secret', { mode: 0o644 })
    const read = async (): Promise<string> => readSecretFile(file, 'the key')

    runCommandIn(await read().catch(messageOf), /chmod .*(?=, or mount)/)

    expect(await read()).toBe('secret')
  })

  test('of a systemd unit keeps its user and its path in one word each', () => {
    const unit = formatSystemdUnit(String.raw`OFFICE\pbx`, String.raw`/etc/"a"\b $c 5%.conf`)

    expect(unit).toContain(String.raw`chown -R 'OFFICE\pbx' /etc/lampfield`)
    expect(unit).toContain(String.raw`"--config" "/etc/\"a\"\\b $$c 5%%.conf"`)
  })
})
