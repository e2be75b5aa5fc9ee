/** Tests the default data directory of a process whose systemd unit has state directories. */
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, describe, expect, test, vi } from 'vitest'
import {
  readConfiguration,
  readDataDirectory,
} from '../../../src/app/daemon/configuration/configuration.ts'
import { defaultDataDirectoryAtStart } from '../../../src/app/daemon/configuration/data-directory.ts'
import { makeTempDirectory } from '../../support/machine.ts'

const directory = makeTempDirectory()
const pathTo = (name: string): string => join(directory, name)
for (const name of ['borgmatic', 'lampfield', 'used/store']) {
  mkdirSync(pathTo(name), { recursive: true })
}
writeFileSync(pathTo('used/store/FORMAT'), '')
const flags = { config: pathTo('lampfield.conf') }
writeFileSync(flags.config, '')

function directoriesIn(...stateDirectories: readonly string[]): { command: string; node: string } {
  vi.stubEnv('STATE_DIRECTORY', stateDirectories.map(pathTo).join(':'))
  const { settings } = readConfiguration(flags, {}, defaultDataDirectoryAtStart(process.env))
  return { command: readDataDirectory(flags, {}), node: settings.general.dataDir }
}
afterEach(() => void vi.unstubAllEnvs())

describe('the state directory of a unit', () => {
  test('is ignored by a command if it belongs to another program', () => {
    expect(directoriesIn('borgmatic').command).toBe(directoriesIn().command)
  })

  test('is used by a new node, whatever its name', () => {
    expect(directoriesIn('borgmatic').node).toBe(pathTo('borgmatic'))
  })

  test.for([
    [['borgmatic', 'lampfield'], 'lampfield'],
    [['lampfield', 'used'], 'used'],
  ] as const)('among %j is %s', ([names, expected]) => {
    expect(directoriesIn(...names)).toEqual({ command: pathTo(expected), node: pathTo(expected) })
  })
})
