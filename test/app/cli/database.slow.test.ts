/**
 * Tests the export, import and deletion of shared values, and the console's imitation of Asterisk's
 * `database` commands.
 */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import { ifNotFound } from '../../../src/app/api/client/fallbacks.ts'
import { LampfieldError } from '../../../src/index.ts'
import { sizeAtLevel } from '../../support/level.ts'
import { NodeWithApi, skipSearchForServers } from '../../support/served-node.ts'
import { fc } from '../../support/properties.ts'
import { sharedKey, sharedValue } from '../../support/shared-values.ts'
import { makeTempDirectory } from '../../support/machine.ts'
import { example } from '../../support/manual-pages.ts'
import { cli, type CliResult } from '../../support/cli.ts'
import { toTuple } from '../../support/tuple.ts'
import { fetchWithToken } from '../../support/http-token.ts'

skipSearchForServers()

const file = join(makeTempDirectory(), 'values')
let served: NodeWithApi
beforeEach(async () => void (served = await NodeWithApi.start('alpha')))
afterEach(async () => {
  vi.restoreAllMocks()
  await served[Symbol.asyncDispose]()
})

const lampfield = (...args: string[]): Promise<CliResult> =>
  cli([...args, '--data-dir', served.directory])
const sharedValues = ({ node }: NodeWithApi = served): Record<string, string> =>
  Object.fromEntries(node.list('shared_db').map(({ key, value }) => [key, value]))
const put = (values: Record<string, string>): Promise<unknown> =>
  Promise.all(
    Object.entries(values).map(([key, value]) => served.node.set('shared_db', key, value)),
  )
const createCsv = (count: number, family = 'n'): string =>
  `key,value\n${Array.from({ length: count }, (_, number) => `${family}/${number},${number}\n`).join('')}`

function runImport(content: string | Uint8Array, ...args: string[]): Promise<CliResult> {
  writeFileSync(file, content)
  return lampfield('db', 'import', file, ...args)
}

describe('db export', () => {
  test('escapes with an apostrophe what a spreadsheet would run or convert', async () => {
    const valuesToEscape = [
      '=1+1',
      '+4930123',
      '-1',
      '@SUM(A1)',
      '007',
      '1e5',
      '1/2',
      '.5',
      '(3)',
      ' =1',
      'TRUE',
      'May 1',
      'sept-2',
    ]
    await put(Object.fromEntries(valuesToEscape.map((value, index) => [`a/${10 + index}`, value])))
    await put({ '=b/1': 'x', 'desk/104': 'Zoë', 'desk/105': 'x;=1+1', 'desk/106': 'Smith, "Jo"' })
    expect((await lampfield('db', 'export')).out.split('\n')).toEqual([
      'key,value,expires',
      "'=b/1,x,",
      ...valuesToEscape.map((value, index) => `a/${10 + index},'${value},`),
      'desk/104,Zoë,',
      `desk/105,"x;'=1+1",`,
      'desk/106,"Smith, ""Jo""",',
      '',
    ])
    expect((await lampfield('db', 'export', '=b')).out).toBe("key,value,expires\n'=b/1,x,\n")
  })

  test.each([['db export'], ['db show --json']])(
    '"%s" imports again unchanged, with any strings',
    async (command) => {
      const values = Object.fromEntries(
        await fc.sample(fc.tuple(sharedKey, sharedValue), { numRuns: 5000 }),
      )
      await put(values)
      const { out } = await lampfield(...command.split(' '))
      await using other = await NodeWithApi.start('beta')
      expect(await cli(['db', 'import', '-', ...other.remoteFlags], out)).toMatchObject({
        code: 0,
        err: '',
      })
      expect(sharedValues(other)).toEqual(values)
    },
  )
})

describe('db import', () => {
  const values = { 'cidname/5551234': 'Zoë’s, 5 €', 'desk/104': '007', 'desk/105': '' }
  const rows = [['key', 'value'], ...Object.entries(values)]
  const formatTable = (separator: string): string =>
    rows
      .map(
        (row) =>
          row.map((cell) => (cell.includes(',') ? `"${cell}"` : cell)).join(separator) + '\n',
      )
      .join('')
  const formats = {
    CSV: formatTable(','),
    JSON: JSON.stringify(
      rows.slice(1).map(([key, value]) => ({ key, value })),
      undefined,
      2,
    ),
    "Asterisk's listing": `/cidname/5551234                                  : Zoë’s, 5 €               
/desk/104                                         : 007                      
/desk/105                                         :                          
3 results found.
`,
  }
  const fileVariants: Record<string, (text: string) => string | Uint8Array> = {
    'as it is': (text) => text,
    'with a byte-order mark and CRLF': (text) => `\ufeff${text.replaceAll('\n', '\r\n')}`,
    'with a title': (text) => `Keys and values, 2021\n\n${text}`,
    'with CR': (text) => text.replaceAll('\n', '\r'),
    'in UTF-16': (text) => Buffer.from(`\ufeff${text}`, 'utf16le'),
    'with empty lines and other spaces': (text) => `\n${text.replaceAll(/ *\n/g, ' \n\n')}`,
  }

  test.each<readonly [string, string | Uint8Array]>([
    ...Object.entries(formats).flatMap(([format, text]) =>
      Object.entries(fileVariants).map(
        ([variant, encode]) => [`${format} ${variant}`, encode(text)] as const,
      ),
    ),
    ...[';', '\t', '|', ' , '].map(
      (separator) => [`CSV with ${JSON.stringify(separator)}`, formatTable(separator)] as const,
    ),
    [
      'CSV with a title and empty rows',
      `sep=;\nDesks/phones: all\n"Values of the 5" desks;\n;\n${formatTable(';').replaceAll('\n', ';\n;;\n')}`,
    ],
    [
      'CSV with other columns',
      '"Note","VALUE","Family"," Key"\nx," Zoë’s, 5 € ",cidname,5551234\n"two\nlines",007,desk,104\n,,desk,105',
    ],
    [
      'a listing with its prompts',
      `pbx1*CLI> database show\n${formats["Asterisk's listing"]}pbx1*CLI> \n`,
    ],
    [
      'CSV with separators and line breaks in its header',
      'key,"Name, first name","Room,\nfloor, wing",value\ncidname/5551234,,,"Zoë’s, 5 €"\ndesk/104,Jo,1,007\ndesk/105,Al,2,\n',
    ],
  ])('reads %s', async (_, content) => {
    expect(await runImport(content)).toEqual({ code: 0, out: 'imported 3 values\n', err: '' })
    expect(sharedValues()).toEqual(values)
  })

  test('accepts an expiry in 400 days, as db put does', async () => {
    const expiresAt = Date.now() + 400 * 86_400_000
    await runImport(`key,value,expires\na/1,x,${new Date(expiresAt).toISOString()}\n`)
    await lampfield('db', 'put', 'a', '2', 'x', '--for', '400d')

    const withinAMinute = expect.closeTo(expiresAt, -5)
    expect(served.node.list('shared_db')).toEqual([
      { key: 'a/1', value: 'x', expiresAt: withinAMinute },
      { key: 'a/2', value: 'x', expiresAt: withinAMinute },
    ])
  })

  test('reads the CSV of the manual', async () => {
    await runImport(example('import-formats.md', 'family,key,value'))
    expect(sharedValues()).toEqual({ 'desk/104': '5001', 'cidname/5551234': 'Smith, Jo' })
  })

  test("preserves colons in the keys and values of Asterisk's listing", async () => {
    const long = `a/${'b:'.repeat(30)}c`
    await runImport(`${'/a/b: c'.padEnd(50)}: d: e\n/${long}: sip:1\n/a/short: f: g\n`)
    expect(sharedValues()).toEqual({ 'a/b: c': 'd: e', [long]: 'sip:1', 'a/short': 'f: g' })
  })

  test.each([
    ['key,value\na/1,x\n\nb,y\n', 4, 'a family and a key'],
    [`Title\nkey,value\na/1,x\na/2,${'x'.repeat(1001)}\n`, 4, 'at most 1000 characters'],
    ['key,value\na/1,x\na/2,"two\nlines"\n', 3, 'control characters'],
    ['key,value,note\na/1,x,"two\nlines"\na/2\n', 4, 'the value is missing'],
    ['key,value\na/1,x\na/2,Smith, Jo\n', 3, 'more cells'],
    ['key,value\na/1,x\na/2,"open\na/3,y\n', 3, 'quotation marks'],
    ['key,value\na/1,x\na/1,x\na/1,y\n', 4, 'line 2 has the same key'],
    ['key;value\na/1;x\na/2;4,93012E+11\n', 3, 'has rounded this number'],
    ['family,key,value\ncidname,4.93012E+11,Jo\n', 2, 'has rounded this number'],
    ['key,value\na/1,4.93012345678901E+018\n', 2, 'has rounded this number'],
    ['key,value,Value\na/1,x,y\n', 1, 'two columns'],
    ['key,value,expires\na/1,x,\na/2,x,01/02/2031\n', 3, 'not a time'],
    ['key,value,expires\na/1,x,\na/2,x,2021-02-30 10:00\n', 3, 'not a time'],
    ['key,value,expires\na/1,x,\na/2,x,2999-01-01T00:00Z\n', 3, 'within 400 days'],
    ['[\n{"key": "a/1", "value": "x"},\n{"key": "a/2" "value": "y"}\n]', 1, 'position 46'],
    ['[\n{"key": "a/1", "value": "x"},\n{"key": "a/2", "val', 1, 'cut off'],
    ['Title\n[\n{"key": "a/1", "value": "x"},', 2, 'cut off'],
    ['/a/1 : x\nsecond line\n', 2, 'not a line of "database show"'],
    ['a/1 : x\n/a/2 : y\n', 1, 'not a line of "database show"'],
    ['a/1 x\n', 1, 'the header key,value'],
    ['', 1, 'empty'],
  ])('refuses the whole file with the line of the error (%#)', async (content, line, reason) => {
    const { code, out, err } = await runImport(content)
    expect([code, out, sharedValues()]).toEqual([2, '', {}])
    expect(err.split('\n')).toEqual([
      expect.stringContaining(`${file}:${line}: `),
      'lampfield: nothing was imported',
      '',
    ])
    expect(err).toContain(reason)
  })

  test.each([
    [{ key: 'a/2', value: 7 }, 'must be strings'],
    [{ key: 'a/1', value: 'y' }, 'item 1 has the same key'],
    [null, 'not an object'],
    [{ key: 'a/2', flags: 0, value: 'Sm8gU21pdGg=' }, 'unknown, because it has the field "flags"'],
  ])('refuses a whole JSON list with the number of the item %j', async (item, reason) => {
    const { code, err } = await runImport(JSON.stringify([{ key: 'a/1', value: 'x' }, item]))
    expect([code, sharedValues()]).toEqual([2, {}])
    expect(err).toMatch(new RegExp(`: item 2: .*${reason}`))
  })

  test('prints a short message for a file that is missing, too large or full of errors', async () => {
    expect((await lampfield('db', 'import', `${file}.old`)).err).toContain('there is no such file')
    expect((await lampfield('db', 'import', '/dev/zero')).err).toContain('more than 50 MB')
    expect((await runImport(createCsv(250_001))).err).toContain('more than 250,000 values')
    expect((await runImport(createCsv(30, '/'))).err).toMatch(
      /^(.*a family and a key.*\n){10}.*and 20 more errors\n.*nothing was imported\n$/,
    )
  })

  test('writes nothing over HTTP if one value is refused', async () => {
    const invalidImport = served.client.requestBulk('importValues', {
      query: {},
      body: {
        values: [
          { key: 'a/1', value: 'x' },
          { key: 'a/2', value: '\n' },
        ],
      },
    })
    await expect(invalidImport).rejects.toMatchObject({
      code: 'invalid-argument',
      message: expect.stringContaining('value 2'),
    })
    expect(sharedValues()).toEqual({})
  })

  test('writes nothing unless all values fit below entries_max', async () => {
    await using small = await NodeWithApi.start('small', [], { entriesMax: 1000 })
    const importIntoSmall = (text: string): Promise<CliResult> =>
      cli(['db', 'import', '-', '--data-dir', small.directory], text)
    const freeEntries = 899 - small.node.stats()['entries']!
    expect(await importIntoSmall(createCsv(freeEntries + 1))).toMatchObject({
      code: 1,
      err: expect.stringContaining('entries_max (1000)'),
    })
    expect(sharedValues(small)).toEqual({})
    const results = await Promise.all([
      importIntoSmall(createCsv(freeEntries, 'a')),
      importIntoSmall(createCsv(freeEntries, 'b')),
    ])
    expect([
      results.map(({ code }) => code).sort((a, b) => a - b),
      Object.keys(sharedValues(small)).length,
    ]).toEqual([[0, 1], freeEntries])
    expect(
      (await importIntoSmall(createCsv(freeEntries, results[0].code === 0 ? 'a' : 'b'))).code,
    ).toBe(0)
    await small.node.set('device_state', 'PJSIP/new', 'INUSE')
  })

  test('restores one family without touching other keys', async () => {
    await put({ 'desk/1': 'old', 'desk/2': 'old', 'desks/1': 'old' })
    const { out } = await lampfield('db', 'export')
    await put({ 'desk/2': 'new', 'desk/3': 'new', 'desks/1': 'new' })
    await lampfield('db', 'del', 'desk', '1')
    expect(await runImport(out, 'Desk')).toMatchObject({
      code: 2,
      err: expect.stringContaining('desk/1 is not in the family Desk'),
    })
    expect(await runImport(out, 'room')).toMatchObject({
      code: 2,
      err: expect.stringContaining('no value of the family room'),
    })
    expect((await runImport(`${out}other/1,${'x'.repeat(1001)}\n`, 'desk')).out).toBe(
      'imported 2 values\n',
    )
    expect(sharedValues()).toEqual({
      'desk/1': 'old',
      'desk/2': 'old',
      'desk/3': 'new',
      'desks/1': 'new',
    })
  })

  test('skips exported call forwardings, with a note', async () => {
    await put({ 'CF/104': '0900123', 'desk/104': '5001' })
    const { out } = await lampfield('db', 'export')
    expect(out).toContain("CF/104,'0900123")
    await lampfield('db', 'deltree', 'CF')
    expect((await runImport(out)).out).toBe(
      'imported 1 value\nskipped 1 call forwarding: the family CF can be set only in Asterisk\n',
    )
    expect(sharedValues()).toEqual({ 'desk/104': '5001' })
  })

  test('turns do not disturb on only if its family is named', async () => {
    const backup = 'key,value,expires\nDND/104,YES,\nDNDs/1,x,\n'
    expect((await runImport(backup)).out).toMatch(
      /^imported 1 value\nskipped 1 value of the family DND: .* add DND after the file name\n$/,
    )
    await served.client.requestBulk('importValues', {
      query: {},
      body: { values: [{ key: 'DND/105', value: 'YES' }] },
    })
    expect(sharedValues()).toEqual({ 'DNDs/1': 'x' })

    expect((await runImport(backup, 'DND')).out).toBe('imported 1 value\n')
    expect(sharedValues()).toEqual({ 'DND/104': 'YES', 'DNDs/1': 'x' })
  })

  test('honours expiry times, and skips values that have expired', async () => {
    const set = vi.spyOn(served.node, 'set')
    const inAnHour = new Date(Date.now() + 3_600_000)
    const times = [
      '2021-01-01 10:00',
      inAnHour.toISOString(),
      inAnHour.toLocaleString('sv'),
      inAnHour.getTime(),
    ]
    const { out } = await runImport(
      `key,value,expires\n${times.map((time, index) => `a/${index},x,${time}\n`).join('')}`,
    )
    expect([out, Object.keys(sharedValues())]).toEqual([
      'imported 3 values\nskipped 1 expired value\n',
      ['a/1', 'a/2', 'a/3'],
    ])
    expect(set.mock.calls.map(([, , , options]) => Math.round(options!.ttlMs! / 600_000))).toEqual([
      6, 6, 6,
    ])
  })

  test.for([sizeAtLevel({ gate: 20_000, full: 100_000 })])(
    'replicates %i values, with progress',
    async (count) => {
      const format = (number: number): string => number.toLocaleString('en-US')
      const progress = Array.from(
        { length: count / 10_000 },
        (_, index) => `${format((index + 1) * 10_000)} of ${format(count)} values\n`,
      )
      await using other = await NodeWithApi.start('beta', [served])
      const { out, err } = await runImport(createCsv(count))
      expect(out).toBe(`imported ${format(count)} values\n`)
      expect(err).toBe(progress.join(''))
      // The condition runs after each part of a sync, so it must not copy the values.
      await other.node.until(() => other.node.channels().some(({ keys }) => keys === count))
      expect(other.node.snapshot('shared_db').size).toBe(count)
      expect(other.node.get('shared_db', `n/${count - 1}`)).toBe(`${count - 1}`)
    },
  )

  test('completes on the node when the command is interrupted', async () => {
    const values = Array.from({ length: 5000 }, (_, number) => ({ key: `n/${number}`, value: 'x' }))
    const stop = new AbortController()
    const headers = { 'content-type': 'application/json' }
    await fetchWithToken(`${served.url}/api/v1/db`, {
      method: 'POST',
      headers,
      body: JSON.stringify({ values }),
      signal: stop.signal,
    })
    stop.abort()
    await expect.poll(() => Object.keys(sharedValues()).length).toBe(5000)
  })

  test('fails when the node stops halfway', async () => {
    served.node.addEventListener(
      'change',
      ({ detail }) => void (detail.key === 'n/600' && served.server.stop()),
    )
    expect(await runImport(createCsv(5000))).toMatchObject({
      code: 1,
      out: '',
      err: expect.stringContaining('repeat the command'),
    })
  })

  test('fails on a full disk, after setting all values in memory', async () => {
    const set = served.node.set.bind(served.node)
    vi.spyOn(served.node, 'set').mockImplementation(async (...args) => {
      await set(...args)
      throw new LampfieldError('not-kept', 'make room on the disk')
    })
    expect(await runImport(createCsv(2000))).toMatchObject({
      code: 1,
      err: expect.stringMatching(/all values were changed.*make room/),
    })
    expect(Object.keys(sharedValues())).toHaveLength(2000)
  })
})

describe('db put', () => {
  test('says on a full disk that the value has taken effect, but is not saved', async () => {
    const set = served.node.set.bind(served.node)
    vi.spyOn(served.node, 'set').mockImplementationOnce(async (...args) => {
      await set(...args)
      throw new LampfieldError('not-kept', 'make room on the disk')
    })

    expect(await lampfield('db', 'put', 'desk', '104', '5001')).toMatchObject({
      code: 1,
      err: expect.stringMatching(/has taken effect, but is not yet on the disk.*make room/),
    })
  })
})

describe('db deltree', () => {
  test('deletes exactly one family, on all servers', async () => {
    await using other = await NodeWithApi.start('beta', [served])
    await other.node.set('shared_db', 'user/1/name', 'x')
    await put({ 'user/1/desk': 'x', 'user/10/desk': 'x', 'users/1': 'x' })
    await expect.poll(() => Object.keys(sharedValues())).toHaveLength(4)
    for (const family of ['', '/']) expect((await lampfield('db', 'deltree', family)).code).toBe(2)
    expect(await lampfield('db', 'deltree', '*')).toEqual({
      code: 1,
      out: '',
      err: 'there is no family *\n',
    })
    expect((await lampfield('db', 'deltree', 'user', '1')).out).toBe('deleted 2 values\n')
    expect((await lampfield('db', 'deltree', '/user/')).out).toBe('deleted 1 value\n')
    await expect.poll(() => sharedValues(other)).toEqual({ 'users/1': 'x' })
  })
})

describe('the console', () => {
  test('answers the database commands as Asterisk does', async () => {
    const [put, show] = toTuple(
      2,
      example('values.md', 'database put').match(/(?<=-rx ').*(?=')/g)!,
    )
    const listing =
      '/cidname/5551234                                  : Jo Smith                 \n1 results found.'
    const dialogue = [
      [put, 'Updated database successfully'],
      ['database put AMPUSER 104/name ""', 'Updated database successfully'],
      ['database get cidname 5551234', 'Value: Jo Smith'],
      [show, listing],
      ['database show AMPUSER 105', '0 results found.'],
      ['database deltree AMPUSER 104', '1 database entries removed.'],
      ['database deltree AMPUSER', 'Database entries do not exist.'],
      ['DATABASE SHOW', listing],
      ['database del cidname 5551234', 'Database entry removed.'],
      ['database del cidname 5551234', 'Database entry does not exist.'],
      [
        'database put CF 104 0900123',
        "the family CF holds users' call forwarding settings: set them in Asterisk",
      ],
      ['database put desk 104', 'Usage: database put <family> <key> <value>'],
      ['database show a b c', 'Usage: database show [family] [keytree]'],
    ]
    const { out } = await cli(
      ['console', '--data-dir', served.directory],
      dialogue.map(([line]) => `${line}\n`).join(''),
    )
    expect(out).toBe(dialogue.map(([, response]) => `${response}\n`).join(''))
    expect(await lampfield('-rx', 'database get cidname 5551234')).toEqual({
      code: 1,
      out: 'Database entry not found.\n',
      err: '',
    })
  })
})

describe('the expiry time of a value', () => {
  async function expectShown(expiresAt: number): Promise<void> {
    const local = new Date(expiresAt).toLocaleString('sv')
    const visitor = { key: 'visitor/1', value: 'lobby', expiresAt }
    expect((await lampfield('db', 'show')).out).toBe(
      `KEY        VALUE  EXPIRES\ndesk/104   5001   -\nvisitor/1  lobby  ${local}\n`,
    )
    expect(JSON.parse((await lampfield('db', 'show', '--json')).out)).toEqual([
      { key: 'desk/104', value: '5001' },
      visitor,
    ])
    expect(
      await served.client.request('getValue', { key: 'visitor/1' }).catch(ifNotFound(undefined)),
    ).toEqual({
      ...visitor,
      version: expect.any(String),
    })
    expect(await (await fetchWithToken(`${served.url}/api/v1/db?expiring=true`)).json()).toEqual([
      visitor,
    ])
    expect((await lampfield('explain', 'visitor/1')).out).toMatch(
      new RegExp(`^visitor/1 is lobby until ${local}\\. .*\n.*EXPIRES\n.*${local}\n$`),
    )
    expect((await lampfield('db', 'export')).out).toContain(
      `visitor/1,lobby,'${new Date(expiresAt).toISOString()}\n`,
    )
    expect((await lampfield('db', 'show', 'desk')).out).toBe('KEY       VALUE\ndesk/104  5001\n')
  }

  test('is printed by commands and routes', async () => {
    const { node } = served
    const expiresAt = Date.UTC(2031, 11, 24, 18)
    await put({ 'desk/104': '5001', 'visitor/1': 'lobby' })
    const [[desk, visitor], explain] = [node.list('shared_db'), node.explain.bind(node)]
    vi.spyOn(node, 'list').mockReturnValue([desk!, { ...visitor!, expiresAt }])
    vi.spyOn(node, 'explain').mockImplementation((channel, key) => {
      const explanation = explain(channel, key)
      return {
        ...explanation,
        expiresAt,
        entries: explanation.entries.map((entry) => ({ ...entry, expiresAt })),
      }
    })
    await expectShown(expiresAt)
  })

  test('survives replication, export and import', async () => {
    await using writer = await NodeWithApi.start('beta', [served])
    const inEightHours = expect.closeTo(Date.now() + 8 * 3_600_000, -5)
    await cli(['db', 'put', 'desk', '104', '5001', '--data-dir', writer.directory])
    await cli(['db', 'put', 'visitor', '1', 'lobby', '--for', '8h', '--data-dir', writer.directory])
    await expect.poll(() => Object.keys(sharedValues())).toHaveLength(2)
    const { expiresAt } = served.node.explain('shared_db', 'visitor/1')
    expect(expiresAt).toEqual(inEightHours)
    await expectShown(expiresAt!)
    for (const command of ['db export', 'db show --json']) {
      await using other = await NodeWithApi.start('gamma')
      await cli(
        ['db', 'import', '-', '--data-dir', other.directory],
        (await lampfield(...command.split(' '))).out,
      )
      expect(await other.client.request('listValues', { query: {} })).toEqual([
        { key: 'desk/104', value: '5001' },
        { key: 'visitor/1', value: 'lobby', expiresAt: inEightHours },
      ])
    }
  })
})
