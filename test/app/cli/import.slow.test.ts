/**
 * Checks that `db import` either stores exactly what the file says or reports the difference, and
 * that `--replace` replaces a whole key family.
 */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { fullTest } from '../../support/full-level.ts'
import { sizeAtLevel } from '../../support/level.ts'
import { NodeWithApi, skipSearchForServers } from '../../support/served-node.ts'
import { makeTempDirectory } from '../../support/machine.ts'
import { example } from '../../support/manual-pages.ts'
import { cli, type CliResult } from '../../support/cli.ts'
import { fetchWithToken } from '../../support/http-token.ts'

skipSearchForServers()

const file = join(makeTempDirectory(), 'values')
let served: NodeWithApi
beforeEach(async () => void (served = await NodeWithApi.start('alpha')))
afterEach(() => served[Symbol.asyncDispose]())

const lampfield = (...args: string[]): Promise<CliResult> =>
  cli([...args, '--data-dir', served.directory])
const sharedValues = (): Record<string, string> =>
  Object.fromEntries(served.node.snapshot('shared_db'))

function runImport(content: string | Uint8Array, ...args: string[]): Promise<CliResult> {
  writeFileSync(file, content)
  return lampfield('db', 'import', file, ...args)
}

function sendValues(method: string, values: readonly unknown[]): Promise<Response> {
  const headers = { 'content-type': 'application/json' }
  return fetchWithToken(`${served.url}/api/v1/db?family=cidname`, {
    method,
    headers,
    body: JSON.stringify({ values }),
  })
}

describe("db import of Asterisk's listing", () => {
  test.for([
    ['/a/1 : x\n3 results found.\n', ':2: Asterisk found 3 results, but the listing has 1'],
    ['/a/1 : x\n', ':1: the listing ends without "results found"'],
  ] as const)('%j is imported with a warning', async ([listing, warning]) => {
    expect(await runImport(listing)).toEqual({
      code: 0,
      out: 'imported 1 value\n',
      err: expect.stringContaining(warning),
    })
  })

  test('is refused if lines were lost in a pipe', async () => {
    const args = ['db', 'import', '-', '--data-dir', served.directory]
    const { code, err } = await cli(args, '/a/1 : x\n3 results found.\n')
    expect(err).toContain('write the listing to a file')
    expect([code, sharedValues()]).toEqual([2, {}])
  })

  test('each of several listings in a file is checked against its own result count', async () => {
    const { err } = await runImport('/a/1 : x\n1 results found.\n/b/1 : x\n1 results found.\n')
    expect(err).toBe('')
  })

  test('a key is padded to 50 bytes, not characters', async () => {
    await runImport(`${'/a/ééé'.padEnd(47)}: x: y\n1 results found.\n`)
    expect(sharedValues()).toEqual({ 'a/ééé': 'x: y' })
  })
})

describe('db import of other encodings', () => {
  // Two Czech names in Windows-1250. The bytes of the second name happen to be valid UTF-8 too.
  const czech = Buffer.from('key,value\na/1,Dvo\xf8\xe1k\na/2,V\xdd\x8aKA\n', 'latin1')
  const inUtf8 = 'key,value\na/1,Dvořák\na/2,VÝŠKA\n'

  test('a file that is not UTF-8 is refused with the remedy', async () => {
    expect(await runImport(czech)).toMatchObject({
      code: 2,
      err: expect.stringMatching(
        /line 2 is not UTF-8: correct or remove that line\. If .*windows-1252.* --encoding/,
      ),
    })
    expect(sharedValues()).toEqual({})
  })

  test('a refusal does not advise the option that was given', async () => {
    const { err } = await runImport(czech, '--encoding', 'utf-8')
    expect(err).toContain('line 2 is not UTF-8: correct or remove that line')
    expect(err).not.toContain('--encoding')
  })

  test('a refusal names the encoding of the byte-order mark, which overrides the option', async () => {
    const appended = Buffer.from('a/3,M\xfcller\n', 'latin1')
    const content = Buffer.concat([Buffer.from(`\ufeff${inUtf8}`), appended])

    const { err } = await runImport(content, '--encoding', 'windows-1252')
    expect(err).toContain('line 4 is not UTF-8: correct or remove that line. A byte-order mark')
  })

  test('a replacement character in a UTF-8 file is a character like any other', async () => {
    await runImport('key,value\na/1,Zo\ufffd\n')
    expect(sharedValues()).toEqual({ 'a/1': 'Zo\ufffd' })
  })

  test.for([czech, `\ufeff${inUtf8}`])(
    'only a byte-order mark overrides --encoding (%#)',
    async (content) => {
      expect(await runImport(content, '--encoding', 'Windows-1250')).toMatchObject({
        code: 0,
        err: '',
      })
      expect(sharedValues()).toEqual({ 'a/1': 'Dvořák', 'a/2': 'VÝŠKA' })
    },
  )

  test.for([
    [czech, 'utf-8', 2, 'line 2 is not UTF-8'],
    [czech, 'cp850', 2, '"cp850" is not supported: save it as UTF-8'],
    ['key,value\na/1,Zoë\n', 'cp1250', 0, 'looks like UTF-8'],
  ] as const)('a wrong --encoding is reported (%#)', async ([content, encoding, code, message]) => {
    expect(await runImport(content, '--encoding', encoding)).toMatchObject({
      code,
      err: expect.stringContaining(message),
    })
  })
})

describe('db import --encoding', () => {
  test.for(['latin1', 'ISO-8859-15', 'cp1252'])('accepts the spelling %s', async (name) => {
    await runImport(Buffer.from('key,value\na/1,Zoë\n', 'latin1'), '--encoding', name)
    expect(sharedValues()).toEqual({ 'a/1': 'Zoë' })
  })
})

describe('db import of an oversized file', () => {
  const megabytes = sizeAtLevel({ gate: 3, full: 45 })

  test.for([
    ['one line', 'x'],
    ['many lines', `${'x'.repeat(99)}\n`],
  ] as const)(`refuses a cell of ${megabytes} MB on %s`, async ([, filler]) => {
    const { err } = await runImport(`key,value\na/1,"${''.padEnd(megabytes * 1e6, filler)}"\n`)
    expect(err).toContain(':2: this row has more than 1 MB')
  })

  fullTest('stops reading at the first value over the limit', async () => {
    const rows = Array.from({ length: 250_005 }, (_, index) => `a/${index},x\n`)
    const { err } = await runImport(`key,value\n${rows.join('')}"broken`)
    expect(err).toContain(':250002: there are more than 250,000 values')
  })

  test('looks for the header in the first lines only', async () => {
    const { err } = await runImport(`${'key/1,x\n'.repeat(20_000)}key,value\n`)
    expect(err).toContain(':1: the format is unknown')
  })
})

describe('db import of one family', () => {
  test.for([
    ['key,value\n555,Jo\n', 'cidname'],
    ['key,value\n555,Jo\n', '/cidname/', '--replace'],
    ['[{"key": "555", "value": "Jo"}]', 'cidname'],
  ])('prefixes the family to keys that have none (%#)', async ([content, ...args]) => {
    await served.node.settled()
    expect(await runImport(content!, ...args)).toMatchObject({ code: 0, err: '' })
    expect(sharedValues()).toEqual({ 'cidname/555': 'Jo' })
  })

  test('skips the second header of two files that were joined', async () => {
    await runImport('\ufeffkey,value\n1,Al\n\ufeffkey,value\n2,Bo\n', 'desk')
    expect(sharedValues()).toEqual({ 'desk/1': 'Al', 'desk/2': 'Bo' })
  })

  test('skips a row without a key, with a warning', async () => {
    const { err } = await runImport('key,value\n555,Jo\n,Al\n', 'cidname')
    expect(err).toContain(':3: the key is missing')
    expect(sharedValues()).toEqual({ 'cidname/555': 'Jo' })
  })

  test.for([
    ['key,value\n555,Jo\n030/556,Al\n', 2, {}],
    ['key,value\n555,Jo\ncidname/556,Al\n', 0, { 'cidname/556': 'Al' }],
  ] as const)(
    'reports a key without a family among others (%#)',
    async ([content, code, values]) => {
      expect(await runImport(content, 'cidname')).toMatchObject({
        code,
        err: expect.stringMatching(/:2: the key has no family.* cidname\/555/),
      })
      expect(sharedValues()).toEqual(values)
    },
  )
})

describe('db import of a number with invisible characters or separators', () => {
  const numbers = [
    ['cidname/\u202d555\u202c', 'Jo', /:2: the key has .* U\+202D/, { 'cidname/555': 'Jo' }],
    ['cidname/1', '\u200e555', /:2: .* value has .* U\+200E/, { 'cidname/1': '555' }],
    ['cidname/030 555-1', 'Jo', /:2: .* write 0305551/, { 'cidname/0305551': 'Jo' }],
    ['cidname/5550101#104', 'Jo', /:2: .* write 5550101/, { 'cidname/5550101': 'Jo' }],
  ] as const

  test.for(numbers)('stores the plain number (%#)', async ([key, value, , plain]) => {
    expect((await runImport(`key,value\n${key},${value}\n`)).err).toBe('')
    expect(sharedValues()).toEqual(plain)
  })

  test.for(numbers)('restores an export exactly, and warns (%#)', async ([key, value, warning]) => {
    const backup = `key,value,expires\n${key},${value},\n`
    expect((await runImport(backup, 'cidname', '--replace')).err).toMatch(warning)
    expect(sharedValues()).toEqual({ [key]: value })
  })

  test('prefers the row that has the plain number', async () => {
    const { err } = await runImport('key,value\n555-1,Jo\n5551,Al\n', 'cidname')
    expect(err).toContain(':2: 5551 is also on line 3')
    expect(sharedValues()).toEqual({ 'cidname/5551': 'Al' })
  })

  test('does not warn of a date, or of direction marks in a name', async () => {
    expect((await runImport('key,value\nholiday/2031-12-24,\u200fדן\n')).err).toBe('')
  })
})

describe('db import of a table from a database', () => {
  test('reads NULL as empty, and a formula for text as its text', async () => {
    await runImport('key\tvalue\texpires\n="007"\tNULL\tNULL\n2\t\\N\t\\N\n', 'a')
    expect(sharedValues()).toEqual({ 'a/007': '', 'a/2': '' })
  })

  test('does not change such values in an export', async () => {
    const values = { 'a/1': 'NULL', 'a/2': '\\N', 'a/3': '="x"' }
    for (const [key, value] of Object.entries(values)) {
      await served.node.set('shared_db', key, value)
    }
    await runImport((await lampfield('db', 'export')).out)
    expect(sharedValues()).toEqual(values)
  })
})

describe('the console', () => {
  test('reads backslashes and quotation marks as Asterisk does', async () => {
    await lampfield('-rx', String.raw`database put a 1 "Jo \"JJ\" Smith"`)
    await lampfield('-rx', String.raw`database put a 2 Jo\ Smith\\`)
    await lampfield('-rx', 'database put a 3 name="Jo Smith"')
    expect(sharedValues()).toEqual({
      'a/1': 'Jo "JJ" Smith',
      'a/2': 'Jo Smith\\',
      'a/3': 'name=Jo Smith',
    })
  })
})

describe('an import of JSON over HTTP', () => {
  test('treats null as no expiry, and stores a short number as a string', async () => {
    await (await sendValues('POST', [{ key: 'a/1', value: 5001, expiresAt: null }])).text()
    expect(sharedValues()).toEqual({ 'a/1': '5001' })
  })

  test.for([null, 2 ** 62])('refuses the value %s', async (value) => {
    expect((await sendValues('POST', [{ key: 'a/1', value }])).status).toBe(400)
  })
})

describe('db import --replace', () => {
  const before = { 'cidname/1': 'Al', 'cidname/2': 'Bo', 'cidname/3': 'Cy', 'cidnames/1': 'x' }
  const replace = (content: string): Promise<CliResult> =>
    runImport(content, 'cidname', '--replace')
  beforeEach(async () => {
    for (const [key, value] of Object.entries(before)) {
      await served.node.set('shared_db', key, value)
    }
  })

  test('keeps a number that has become unreadable', async () => {
    await replace('key,value\n1,Al\n2.0,Bob\n')
    expect(sharedValues()).toMatchObject({ 'cidname/2': 'Bo' })
    expect(sharedValues()).not.toHaveProperty('cidname/3')
  })

  test.for(['', '\n'])('refuses a much shorter file that ends with %j', async (ending) => {
    const rows = Array.from({ length: 30 }, (_, index) => `${index},Name`)
    const withRows = (count: number): string =>
      ['key,value', ...rows.slice(0, count)].join('\n') + ending
    await replace(withRows(30))

    expect(await replace(withRows(15))).toMatchObject({
      code: 2,
      err: expect.stringMatching(/would delete 15 of 30 values.* add --allow-shrink/),
    })
    expect((await replace(withRows(28))).out).toContain('deleted 2 values')

    const confirmed = await runImport(withRows(5), 'cidname', '--replace', '--allow-shrink')
    expect(confirmed.out).toContain('deleted 23 values')
  })

  test('refuses a file of the same length whose keys have lost their leading zeros', async () => {
    const withPrefix = (prefix: string): string =>
      ['key,value', ...Array.from({ length: 30 }, (_, index) => `${prefix}${index},Name`)].join(
        '\n',
      )
    await replace(withPrefix('030555'))
    const imported = sharedValues()

    expect(await replace(withPrefix('30555'))).toMatchObject({
      code: 2,
      err: expect.stringContaining('would delete 30 of 30 values, such as cidname/030555'),
    })
    expect(sharedValues()).toEqual(imported)

    const confirmed = await runImport(withPrefix('30555'), 'cidname', '--replace', '--allow-shrink')
    expect(confirmed.out).toContain('deleted 30 values')
  })

  test('writes only the differences, deletions last', async () => {
    const written: string[] = []
    served.node.addEventListener(
      'entry',
      ({ detail }) => void written.push(`${detail.key} ${JSON.stringify(detail.value)}`),
    )
    writeFileSync(file, 'key,value\ncidname/1,Al\ncidname/2,Bob\ncidname/4,Di\n')
    const [, ...words] = example('values.md', '--replace').trim().split(' ')

    const { out } = await lampfield(...words.map((word) => (word.endsWith('.csv') ? file : word)))

    expect(out).toBe('imported 2 values\ndeleted 1 value\nkept 1 unchanged value\n')
    expect(written).toEqual(['cidname/2 "Bob"', 'cidname/4 "Di"', 'cidname/3 undefined'])
  })

  test('deletes the values of other servers too', async () => {
    await using other = await NodeWithApi.start('beta', [served])
    await other.node.set('shared_db', 'cidname/9', 'Ed')
    await expect.poll(sharedValues).toHaveProperty(['cidname/9'])

    await replace('key,value\ncidname/1,Al\n')

    await expect
      .poll(() => Object.fromEntries(other.node.snapshot('shared_db')))
      .toEqual({ 'cidname/1': 'Al', 'cidnames/1': 'x' })
  })

  test('rewrites a value only if its expiry differs', async () => {
    const content = `key,value,expires\ncidname/1,Al,${Date.now() + 3_600_000}\n`
    expect((await replace(content)).out).toMatch(/^imported 1 value/)
    expect((await replace(content)).out).toMatch(/^imported 0 values/)
  })

  test.for([
    '',
    'key,value\n',
    '[]',
    'key,value\ndesk/1,x\n',
    'key,value\ncidname/1,x\ncidname/2\n',
    'key,value\ncidname/1,x\n2,y\n',
    'key,value,expires\ncidname/1,x,2021-01-01 10:00\n',
    '/cidname/1 : x\n3 results found.\n',
    '/cidname/1 : x\n',
  ])('changes nothing for the file %j', async (content) => {
    expect((await replace(content)).code).toBe(2)
    expect(sharedValues()).toEqual(before)
  })

  test('needs a family', async () => {
    expect((await runImport('key,value\na/1,x\n', '--replace')).err).toContain('needs a family')
  })

  test.for([[[]], [[{ key: 'desk/1', value: 'x' }]]])(
    'changes nothing over HTTP for %j',
    async ([values]) => {
      expect((await sendValues('PUT', values!)).status).toBe(400)
      expect(sharedValues()).toEqual(before)
    },
  )
})
