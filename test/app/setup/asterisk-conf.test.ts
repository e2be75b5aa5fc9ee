/**
 * Checks that the setup parses Asterisk's configuration files the way Asterisk does, whatever their
 * line endings and spacing.
 */
import { mkdirSync, mkdtempSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { readAsteriskConf } from '../../../src/app/setup/asterisk/inspect/asterisk-conf.ts'
import { Draft } from '../../../src/app/setup/files/draft.ts'
import { makeTempDirectory } from '../../support/machine.ts'

const tempRoot = makeTempDirectory()

function parseFiles(files: Readonly<Record<string, string>>) {
  const directory = mkdtempSync(join(tempRoot, 'etc-'))
  for (const [name, text] of Object.entries(files)) {
    mkdirSync(dirname(join(directory, name)), { recursive: true })
    writeFileSync(join(directory, name), text)
  }
  const { sections, errors } = readAsteriskConf(new Draft([]), directory, 'pjsip.conf')
  return [
    ...sections.map(
      ({ name, variables }) =>
        `${name}: ${variables.map((variable) => `${variable.name}=${variable.value}`).join(' ')}`,
    ),
    ...errors.map((errorMessage) => errorMessage.replace(`${directory}/`, '')),
  ]
}

describe('the parser for the configuration files of Asterisk', () => {
  test.each([
    ['with a byte-order mark and CRLF', '\ufeff[100]\r\ntype=endpoint\r\n'],
    ['with blanks, arrows and capitals', '\n \t[100]  \n\tType =>  endpoint\t'],
    [
      'with comments',
      ';------\n[100] ; desk\ntype=endpoint;--== end ==--;\n;-- [101]\n;-- inner --;\n[102] --;\n',
    ],
    ['with a template', '[phone](!)\ntype=endpoint\n[100](Phone)\n'],
    ['with an addition', '[100]\n[100](+)\ntype=endpoint\n#tryinclude none.conf\n'],
  ])('reads a section %s', (_, text) => {
    expect(parseFiles({ 'pjsip.conf': text })).toEqual(['100: type=endpoint'])
  })

  test('appends a line with an escaped semicolon to the section that (+type=…) selects', () => {
    const text = '[100]\ntype=endpoint\n[100]\ntype=auth\n[100](+type=auth)\npassword=a\\;b\n'
    expect(parseFiles({ 'pjsip.conf': text })).toEqual([
      '100: type=endpoint',
      '100: type=auth password=a;b',
    ])
  })

  test.each([
    'sites/*/*.conf',
    '"sites/[ab]/?.conf"',
    '<sites/{a,b}/1.conf>',
    'sites/[a-b]/1.conf',
    'sites/[!c]/1.conf',
  ])('#include %s finds its files in order', (pattern) => {
    const files = {
      'sites/b/1.conf': '[200]',
      'sites/a/1.conf': '[100]',
      'sites/a/.old.conf': '[0]',
      'sites/a/1.conf~': '[0]',
    }
    expect(parseFiles({ ...files, 'pjsip.conf': `#include ${pattern}\n` })).toEqual([
      '100: ',
      '200: ',
    ])
  })

  test.each(['site (old)', 'a|b', 'c++', '!new', '@(x)'])(
    '#include takes the name %s literally',
    (name) => {
      const files = { [`${name}-1.conf`]: '[100]', 'pjsip.conf': `#include ${name}-*.conf\n` }
      expect(parseFiles(files)).toEqual(['100: '])
    },
  )

  test.each([
    ['#include [z-a].conf', 'pjsip.conf:2 includes [z-a].conf, which does not exist'],
    ['#include phones/*.conf', 'pjsip.conf:2 includes phones/*.conf, which does not exist'],
    ['#include pjsip*', 'pjsip.conf:2 includes a file that includes it again'],
    ['[100](phone)', 'pjsip.conf:2 needs a section [phone] above it'],
    ['[100', 'pjsip.conf:2 lacks the "]"'],
    ['type=endpoint', 'pjsip.conf:2 belongs to no section'],
  ])('reports the line %s, for which Asterisk would reject the file', (line, errorMessage) => {
    expect(parseFiles({ 'pjsip.conf': `; Phones\n${line}\n` }).at(-1)).toContain(errorMessage)
  })
})
