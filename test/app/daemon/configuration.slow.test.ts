import { chmodSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { generateKeyFile } from '../../../src/engine/model/key-file.ts'
import {
  readConfiguration,
  formatSampleConf,
  type Configuration,
} from '../../../src/app/daemon/configuration/configuration.ts'
import { readTokenFile } from '../../../src/app/api/token.ts'
import { makeTempDirectory } from '../../support/machine.ts'

const directory = makeTempDirectory()
const configFile = join(directory, 'lampfield.conf')

function parseConfig(
  text: string,
  flags: Readonly<Record<string, unknown>> = {},
  env: NodeJS.ProcessEnv = {},
): Configuration {
  writeFileSync(configFile, text)
  return readConfiguration({ config: configFile, ...flags }, env)
}

const errorMessagesOf = (text: string): string[] =>
  parseConfig(text).errors.map(
    ({ source, sentence }) => `${source.replace(configFile, '')} ${sentence}`,
  )

describe('the configuration', () => {
  test('prefers flags, then environment variables, then the file, then defaults', () => {
    const text = '[general]\ncluster = file\nname = file\nlog_level = warn'
    const { settings, settingViews, errors } = parseConfig(
      text,
      { cluster: 'flag' },
      { LAMPFIELD_CLUSTER: 'variable', LAMPFIELD_NAME: 'variable' },
    )
    expect(errors).toEqual([])
    expect(settings.general).toMatchObject({
      cluster: 'flag',
      name: 'variable',
      logLevel: 'warn',
      heartbeatMs: 1000,
    })
    const sources = Object.fromEntries(settingViews.map(({ name, source }) => [name, source]))
    expect(sources).toMatchObject({
      cluster: '--cluster',
      name: 'LAMPFIELD_NAME',
      log_level: `${configFile}:4`,
      heartbeat_ms: 'default',
    })
  })

  test('has a sample with every default', () => {
    const uncommentedSample = formatSampleConf().replaceAll(/^;(?! )/gm, '')
    const [sample, defaults] = [parseConfig(uncommentedSample), parseConfig('')]
    expect(sample.errors).toEqual([])
    expect(sample.settings).toEqual(defaults.settings)
    expect(sample.settingViews.filter(({ source }) => source === 'default')).toEqual([])
  })

  test('reports each error with its line and remedy', () => {
    const text = `[general]
clustr = office
heartbeat_ms = fast
;-- a block
comment --;
listen = nowhere
cluster
#include other.conf
[hints]
hint = 100
[asterik]
mode = bridge
[hooks]
on_change = /bin/no-such-program`
    expect(errorMessagesOf(text)).toEqual([
      expect.stringMatching(/^:7 "cluster" is not a setting: write "name = value"/),
      expect.stringMatching(/^:8 Lampfield does not read #include/),
      expect.stringMatching(/^:2 clustr is unknown: use one of cluster, entity_id/),
      expect.stringMatching(/^:12 \[asterik\] is unknown: use one of \[general\]/),
      expect.stringMatching(/^:6 "nowhere" is not an address: write 10\.0\.0\.7:4001/),
      ':3 "fast" is not a whole number from 100 to 60000',
      expect.stringMatching(/^:10 "100" is not a hint such as 1234@default/),
      expect.stringMatching(/^:14 \/bin\/no-such-program is not a program/),
    ])
  })

  test('reads forget_after as a duration, which needs a unit', () => {
    const read = (text: string): number | undefined =>
      parseConfig(`[general]\nforget_after = ${text}`).settings.general.forgetAfter
    expect(['10m', '1H 30M', 'Never'].map(read)).toEqual([600_000, 5_400_000, undefined])
    expect(errorMessagesOf('[general]\nforget_after = 600')).toEqual([
      expect.stringMatching(/^:2 .*is not a duration such as 30m/),
    ])
    expect(errorMessagesOf('[general]\nforget_after = 0s')).toEqual([
      expect.stringMatching(/^:2 .*use at least 1s, or never/),
    ])
  })

  test('refuses a setting that is given twice', () => {
    expect(errorMessagesOf('[general]\nname = a\nname = b')).toEqual([
      ':3 this is set a second time: keep one line',
    ])
  })

  test.for([
    ['general', 'peer = 10.0.0.2,10.0.0.3,', 'peer = 10.0.0.2, 10.0.0.3'],
    ['general', 'peer = , 10.0.0.2,, "",', 'peer = 10.0.0.2'],
    ['general', 'peer =', ''],
    ['general', 'peer =\npeer = 10.0.0.2', 'peer = 10.0.0.2'],
    ['general', 'listen = 127.0.0.1:4001,', 'listen = 127.0.0.1:4001'],
    ['general', 'publish_event = mwi,', 'publish_event = mwi'],
    ['reducers', 'latest = ,', ''],
    ['hints', 'hint =', ''],
    ['asterisk', 'follow =', ''],
  ])('ignores the empty items in [%s] %j', ([section, lines, cleanLines]) => {
    const { settings, errors } = parseConfig(`[${section}]\n${lines}`)
    expect(errors).toEqual([])
    expect(settings).toEqual(parseConfig(`[${section}]\n${cleanLines}`).settings)
  })

  test.for(['listen', 'key_file', 'http_token_file', 'http_read_token_file'])(
    'refuses an empty %s, which would widen access',
    (key) => {
      for (const value of ['', '; later']) {
        expect(errorMessagesOf(`[general]\n${key} = ${value}`)).toEqual([':2 the value is missing'])
      }
    },
  )

  test.for([
    [{ peer: [''] }, {}],
    [{}, { LAMPFIELD_PEER: ',' }],
  ] as const)('keeps the peers of the file beside the empty list %j %j', ([flags, env]) => {
    const text = '[general]\npeer = 10.0.0.2'
    const { settings, errors } = parseConfig(text, flags, env)
    expect(errors).toEqual([])
    expect(settings).toEqual(parseConfig(text).settings)
  })

  // Earlier releases start with such a line, so refusing it would stop a node after its upgrade.
  test.for(['""', "''", '# later'])('warns of key_file = %s, which turns no key off', (value) => {
    const keyFile = `${configFile}.key`
    writeFileSync(keyFile, 'ab'.repeat(32), { mode: 0o600 })
    const keyLine = `[general]\nkey_file = ${keyFile}`
    const { settings, errors, warnings } = parseConfig(`${keyLine}\nkey_file = ${value}`)
    expect(errors).toEqual([])
    expect(warnings).toMatchObject([{ sentence: expect.stringContaining('has no effect') }])
    expect(settings).toEqual(parseConfig(keyLine).settings)
  })

  test.for([
    ['general', 'listen'],
    ['general', 'publish_event'],
    ['hooks', 'pattern'],
    ['asterisk', 'devices_in'],
    ['asterisk', 'mailboxes_out'],
  ])('refuses [%s] %s = "", whose default allows everything', ([section, key]) => {
    for (const value of ['""', '# later']) {
      expect(errorMessagesOf(`[${section}]\n${key} = ${value}`)).toEqual([
        ':2 the value is missing',
      ])
    }
  })

  test.for(['LAMPFIELD_LISTEN', 'LAMPFIELD_ASTERISK_DEVICES_IN'])(
    'refuses an empty %s, whose default allows everything',
    (variable) => {
      expect(parseConfig('', {}, { [variable]: '' }).errors).toEqual([
        { source: variable, sentence: 'the value is missing' },
      ])
    },
  )

  test('ignores an empty variable if that allows nothing more', () => {
    const text = '[general]\nlisten = 127.0.0.1:4001'
    const { settings, errors } = parseConfig(text, {}, { LAMPFIELD_LISTEN: '', LAMPFIELD_HTTP: '' })
    expect(errors).toEqual([])
    expect(settings).toEqual(parseConfig(text).settings)
  })

  test.for([
    ['listen = none', /^:2 none is not possible here: use HOST:PORT or auto/],
    ['listen = 127.0.0.1:4001, none', /^:2 none is not possible here/],
    ['key_file = none', /^:2 every cluster has a key/],
  ] as const)('refuses %s', ([line, message]) => {
    expect(errorMessagesOf(`[general]\n${line}`)).toEqual([expect.stringMatching(message)])
  })

  test.for(['[general]\nlisten = ,', '[general]\nsubscribe_event =', '[hooks]\npattern = ,'])(
    'refuses the empty list %j, whose default is not empty',
    (text) => {
      expect(errorMessagesOf(text)).toEqual([':2 the value is missing'])
    },
  )

  test.for([
    ['_1XX, PJSIP/${EXTEN}', /^patterns and variables/],
    ['"_1XX@office", "Custom:busy"', /^patterns and variables/],
    ['101, ${RECEPTION}', /^patterns and variables/],
    ['101,hint,PJSIP/101', /^the word "hint"/],
  ] as const)('warns of the dialplan syntax in hint = %s', ([value, sentence]) => {
    const text = `[hints]\nhint = a_1, PJSIP/hint&Custom:a_1,CustomPresence:a\nhint = ${value}`
    expect(parseConfig(text)).toMatchObject({
      errors: [],
      warnings: [{ source: `${configFile}:3`, sentence: expect.stringMatching(sentence) }],
    })
  })

  test('refuses two hints for one extension', () => {
    expect(errorMessagesOf('[hints]\nhint = 100, PJSIP/a\nhint = 100@default, PJSIP/b')).toEqual([
      ':2 100@default has two hints: write all its devices into one',
    ])
  })

  test('reports a missing file', () => {
    expect(readConfiguration({ config: '/nowhere' }, {}).errors).toMatchObject([
      { source: '/nowhere', sentence: expect.stringContaining('ENOENT') },
    ])
  })

  test('refuses a sip_listen that does not fit the address of Asterisk', () => {
    const faults = (sipListen: string): string[] =>
      errorMessagesOf(`[asterisk]\nsip_listen = ${sipListen}`)
    expect(faults('127.0.0.1:5060')).toEqual([
      expect.stringMatching(/^:2 sip_listen and asterisk must differ/),
    ])
    expect(faults('0.0.0.0:5070')).toEqual([
      expect.stringMatching(/^:2 Asterisk needs one specific address/),
    ])
    expect(faults('[::1]:5070')).toEqual([
      expect.stringMatching(/^:2 sip_listen and asterisk must both be IPv4/),
    ])
  })

  test('needs no token file for HTTP beyond loopback, because the node generates one', () => {
    expect(errorMessagesOf('[general]\nhttp = 0.0.0.0:8090')).toEqual([])
  })

  test('accepts an unchanged ais.conf', () => {
    const { settings, errors } = parseConfig(
      `[mwi]\ntype = event_channel\npublish_event = mwi\nsubscribe_event = mwi\n[lamps]\ntype = event_channel\npublish_event = device_state`,
    )
    expect(errors).toEqual([])
    expect(settings.general).toMatchObject({
      publishEvent: ['mwi', 'device_state'],
      subscribeEvent: ['mwi'],
    })
  })

  test('accepts an unchanged res_corosync.conf', () => {
    const { settings, errors } = parseConfig(
      '[general]\npublish_event => device_state ; lamps\npublish_event = ping',
    )
    expect(errors).toEqual([])
    expect(settings.general).toMatchObject({ publishEvent: ['device_state'], subscribeEvent: [] })
  })

  test('reads hints, patterns and relative paths', () => {
    writeFileSync(join(directory, 'key'), generateKeyFile() + generateKeyFile(), {
      mode: 0o600,
    })
    const { settings, errors } = parseConfig(
      `[general]\nkey_file = key\n[hints]\nhint = 1234, PJSIP/a&Custom:b,CustomPresence:c\n[reducers]\nlatest = Custom:night*, Custom:x`,
    )
    expect(errors).toEqual([])
    expect(settings.general.keyFile).toHaveLength(2)
    expect(settings.hints.hint).toEqual([
      ['1234@default', { devices: ['PJSIP/a', 'Custom:b'], presence: ['CustomPresence:c'] }],
    ])
    expect(settings.reducers.latest).toEqual(['Custom:night*', 'Custom:x'])
  })

  test('refuses a world-readable cluster key', () => {
    writeFileSync(join(directory, 'open'), generateKeyFile())
    chmodSync(join(directory, 'open'), 0o644)
    expect(errorMessagesOf('[general]\nkey_file = open')).toEqual([
      expect.stringMatching(/^:2 other users can read the cluster key .*chmod 600/),
    ])
  })

  test('warns of an unknown environment variable', () => {
    expect(parseConfig('', {}, { LAMPFIELD_KEYFILE: 'x' }).warnings).toEqual([
      { source: 'LAMPFIELD_KEYFILE', sentence: 'this is not a setting, and has no effect' },
    ])
  })

  test('accepts a group-readable key and token, as in a mounted secret', () => {
    writeFileSync(join(directory, 'mounted'), 'ab'.repeat(32), { mode: 0o440 })
    expect(errorMessagesOf('[general]\nkey_file = mounted')).toEqual([])
    expect(readTokenFile(join(directory, 'mounted'))).toBe('ab'.repeat(32))
  })

  test('refuses an oversized file and names it', () => {
    const huge = join(directory, 'huge')
    writeFileSync(huge, '', { mode: 0o600 })
    truncateSync(huge, 300e6)
    for (const config of [huge, '/dev/zero']) {
      expect(readConfiguration({ config }, {}).errors).toEqual([
        { source: config, sentence: expect.stringContaining('more than 16 MB') },
      ])
    }
    expect(errorMessagesOf('[general]\nkey_file = huge')).toEqual([
      expect.stringContaining(`${huge} cannot be read: it has more than 16 MB`),
    ])
    expect(() => readTokenFile(huge)).toThrow(`${huge} cannot be read: it has more than 16 MB`)
    expect(errorMessagesOf('x\n'.repeat(200_001))).toEqual([
      expect.stringContaining('more than 200,000 lines'),
    ])
  })

  test('refuses a binary file', () => {
    expect(errorMessagesOf('\x7fELF\x02\0\0\x1b[2J')).toEqual([
      expect.stringContaining('not a text file'),
    ])
  })

  test('reads 100,000 hints', () => {
    const hints = Array.from(
      { length: 100_000 },
      (_, number) => `hint = ${number}@default, PJSIP/${number}&Custom:DND${number}`,
    )
    expect(parseConfig(`[hints]\n${hints.join('\n')}`).settings.hints.hint).toHaveLength(100_000)
  })
})
