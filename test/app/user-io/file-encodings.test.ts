import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { readClusterKeys } from '../../../src/app/daemon/configuration/cluster-key.ts'
import { readConfiguration } from '../../../src/app/daemon/configuration/configuration.ts'
import { readTokenFile } from '../../../src/app/api/token.ts'
import { readOptions } from '../../../src/engine/options.ts'
import { makeTempDirectory } from '../../support/machine.ts'
import { pbxProfile } from '../../../src/pbx/node.ts'

const directory = makeTempDirectory()

/**
 * Functions that encode a text in the ways that different editors and operating systems save it.
 */
const fileVariants: Readonly<Record<string, (text: string) => Buffer>> = {
  'as it is': (text) => Buffer.from(text),
  'with a byte-order mark': (text) => Buffer.from(`\ufeff${text}`),
  'in UTF-16': (text) => Buffer.from(`\ufeff${text}`, 'utf16le'),
  'in big-endian UTF-16': (text) => Buffer.from(`\ufeff${text}`, 'utf16le').swap16(),
  'with comments in Latin-1': (text) =>
    Buffer.concat([Buffer.from('; Büro\n# Straße\n', 'latin1'), Buffer.from(text)]),
  'with Windows line endings': (text) => Buffer.from(text.replaceAll('\n', '\r\n')),
  'with classic Mac OS line endings': (text) => Buffer.from(text.replaceAll('\n', '\r')),
  'with blank lines': (text) => Buffer.from(`\n\n${text.replaceAll('\n', ' \n\n')}\n`),
  'with comments': (text) => Buffer.from(`# ours\n; since May\n${text}`),
}

function writeTempFile(content: Buffer | string): string {
  const file = join(directory, 'file')
  writeFileSync(file, content, { mode: 0o600 })
  return file
}

function parseConfig(content: Buffer | string) {
  const config = writeTempFile(content)
  const { settings, errors, warnings } = readConfiguration({ config }, {})
  const formatFindings = (findings: typeof errors): string[] =>
    findings.map(({ source, sentence }) => `${source.replace(config, '')} ${sentence}`)
  return { ...settings, faults: formatFindings(errors), warnings: formatFindings(warnings) }
}

const configText = '[general]\ncluster = office\nname = Büro\n[hints]\nhint = 1235, PJSIP/zoé\n'
const key = '3d3b2f1a9c8e7d6c5b4a39281706f5e4d3c2b1a0f9e8d7c6b5a4938271605f4e'
const token = 'q83vEjRWeJCrze8SNFZ4kKvN7xI0VniQ='

describe('files as editors save them', () => {
  test.each(Object.entries(fileVariants))(
    'a configuration, a cluster key and a token are read %s',
    (_, encode) => {
      const { general, hints, faults, warnings } = parseConfig(encode(configText))
      expect(faults).toEqual([])
      expect(general).toMatchObject({ cluster: 'office', name: 'Büro' })
      expect(hints.hint).toEqual([['1235@default', { devices: ['PJSIP/zoé'], presence: [] }]])
      expect(warnings).toEqual([])

      const keys = readClusterKeys(
        writeTempFile(encode(`/key/swarm/psk/1.0.0/\n/base16/\n${key}\n`)),
      )
      expect(keys.map((keyBytes) => Buffer.from(keyBytes).toString('hex'))).toEqual([key])
      expect(readTokenFile(writeTempFile(encode(`${token}\n`)))).toBe(token)
    },
  )

  test('only a value that is not UTF-8 is an error, with its line', () => {
    const text = '[general] ; Büro\ncluster = office # Büro\nname = Büro\n;-- Büro\nBüro --;\n'
    expect(parseConfig(Buffer.from(text, 'latin1')).faults).toEqual([
      ':3 the value of name is not UTF-8: save the file as UTF-8',
    ])
  })

  test('a password file that is not UTF-8 is an error', () => {
    writeFileSync(join(directory, 'password'), 'geheimnisvöll', { encoding: 'latin1', mode: 0o600 })
    expect(parseConfig('[asterisk]\npassword_file = password').faults).toEqual([
      expect.stringMatching(/^:2 .*password is not UTF-8/),
    ])
  })

  test('UTF-16 without a byte-order mark is refused with the remedy', () => {
    expect(parseConfig(Buffer.from(configText, 'utf16le')).faults).toEqual([
      expect.stringContaining('save it as UTF-8'),
    ])
  })

  test.each(Object.entries(fileVariants))(
    'a program gets all keys of a key file, in their order, %s',
    (variant, encode) => {
      const keys = [key, 'ab'.repeat(32)]
      const bytes = encode(`/key/swarm/psk/1.0.0/\n/base16/\n${keys.join('\n')}\n`)
      const forms = variant.includes('UTF-16') ? [bytes] : [bytes, bytes.toString()]
      for (const clusterKey of forms) {
        const { clusterKeys } = readOptions({ clusterKey }, pbxProfile)
        expect(clusterKeys?.map((keyBytes) => Buffer.from(keyBytes).toString('hex'))).toEqual(keys)
      }
    },
  )
})

describe('the syntax of the configuration', () => {
  test.each([
    ['"office"', 'office'],
    ["'office'", 'office'],
    ['“office”', 'office'],
    ['office # ours', 'office'],
    ['office #ours', 'office'],
    ['"office" # ours', 'office'],
    ['"our #1 office" ; ours', 'our #1 office'],
    ['office#1', 'office#1'],
    ['office\\;1', 'office;1'],
  ])('name = %s means %s', (rawValue, parsedValue) => {
    const { general, asterisk, faults } = parseConfig(
      `[General] # main\nName = ${rawValue}\n[asterisk]\nusername = a\npassword = ${rawValue}\n`,
    )
    expect(faults).toEqual([])
    expect([general.name, asterisk.password]).toEqual([parsedValue, parsedValue])
  })

  test('a cluster name may be quoted', () => {
    const { general, warnings } = parseConfig('[general]\ncluster = "office"')
    expect([general.cluster, warnings]).toEqual(['office', []])
  })

  test.each([
    [
      'peer = "10.0.0.7:4001", "10.0.0.8:4001"',
      { general: { peer: ['/ip4/10.0.0.7/tcp/4001', '/ip4/10.0.0.8/tcp/4001'] } },
    ],
    ['http = 8090', { general: { http: { host: '127.0.0.1', port: 8090 } } }],
    ['heartbeat-ms = 500', { general: { heartbeatMs: 500 } }],
    [
      '[mwi]\ntype = Event_Channel  # mail\npublish_event = "MWI"',
      { general: { publishEvent: ['mwi'], subscribeEvent: [] } },
    ],
    [
      '[hints]\nexten => 1235,hint,PJSIP/bob',
      { hints: { hint: [['1235@default', { devices: ['PJSIP/bob'], presence: [] }]] } },
    ],
    [
      '[hints]\nhint = "#72", "Custom:dnd"',
      { hints: { hint: [['#72@default', { devices: ['Custom:dnd'], presence: [] }]] } },
    ],
  ])('%s is understood', (line, expected) => {
    expect(parseConfig(`[general]\n${line}`)).toMatchObject({ ...expected, faults: [] })
  })

  test.each([
    ['^PJSIP/[[:digit:]]+$', 'PJSIP/100', 'PJSIP/alice'],
    ['^PJSIP/[:digit:]+$', 'PJSIP/100', 'PJSIP/alice'],
    ['^PJSIP/[[:alpha:][:digit:]_]+$', 'PJSIP/alice_1', 'PJSIP/alice-1'],
    ['^PJSIP/[^[:space:]]+$', 'PJSIP/alice', 'PJSIP/a b'],
  ])("Asterisk's filter %s matches %s, and not %s", (filter, matchingDevice, otherDevice) => {
    const { devicesIn } = parseConfig(`[asterisk]\ndevices_in = ${filter}`).asterisk
    expect([devicesIn.test(matchingDevice), devicesIn.test(otherDevice)]).toEqual([true, false])
  })

  test('a line that cannot be parsed is reported with its remedy', () => {
    expect(parseConfig('Our office\n[general]\nname = a').faults).toEqual([
      expect.stringMatching(/^:1 "Our office" is not a setting: .*to make it a comment/),
    ])
    expect(parseConfig('[hints]\nexten => _1XXX,hint,PJSIP/${EXTEN}').faults).toEqual([
      expect.stringMatching(/^:2 only hints of single extensions/),
    ])
  })
})

describe('a malformed secret', () => {
  test('in a key file gets the advice to copy the file again', () => {
    expect(() => readClusterKeys(writeTempFile(`# ours\n${key.slice(1)}\n`))).toThrow(
      /file:2 is not a cluster key, .* copy the file again/,
    )
  })

  test('in a token file is refused with the valid form', () => {
    expect(() => readTokenFile(writeTempFile('short'))).toThrow(
      /one line of 16 to 512 ASCII characters/,
    )
  })
})
