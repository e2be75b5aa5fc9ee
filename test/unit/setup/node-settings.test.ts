import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { parseConf } from '../../../src/daemon/configuration/conf-file.ts'
import { NodeConf } from '../../../src/setup/asterisk/inspect/node-conf.ts'
import { planNodeSettings } from '../../../src/setup/asterisk/plan/node-settings.ts'
import { Draft } from '../../../src/setup/files/draft.ts'
import { makeTempDirectory } from '../../support/machine.ts'

const config = join(makeTempDirectory(), 'lampfield.conf')

test('a semicolon in a value that the setup writes to lampfield.conf starts no comment', () => {
  writeFileSync(config, '')
  const draft = new Draft()

  planNodeSettings(draft, new NodeConf({ config }, {}), [['password_file', '/etc/a;b/password']])

  expect(parseConf(config, draft.readText(config)!, [])).toMatchObject([
    { key: 'password_file', value: '/etc/a;b/password' },
  ])
})
