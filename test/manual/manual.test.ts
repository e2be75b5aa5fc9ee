/**
 * Checks every page of the documentation: links resolve, the commands and settings mentioned exist,
 * and each example is run by a test.
 */
import { execFileSync } from 'node:child_process'
import { existsSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { readConfiguration } from '../../src/app/daemon/configuration/configuration.ts'
import { commonFlags } from '../../src/app/cli/command.ts'
import { commands } from '../../src/app/cli/program.ts'
import { hasPrerequisites, makeTempDirectory } from '../support/machine.ts'
import {
  anchorOf,
  codeBlocksOf,
  example,
  filesIn,
  pagePathOf,
  read,
  root,
} from '../support/manual-pages.ts'
import { documents, linksOf, proseOf } from './documents.ts'

const directory = makeTempDirectory()
const manualPages = filesIn('src/manual', '.md')
const handwrittenPages = [
  'README.md',
  ...manualPages.filter((path) => !path.includes('/reference/')),
]
const anchorsOf = (path: string): string[] =>
  [...proseOf(path).matchAll(/^#+ (.+)/gm)].map(([, title]) => anchorOf(title!))

describe('the documentation', () => {
  test('every link leads to a file and a heading', () => {
    const broken = documents
      .flatMap(linksOf)
      .filter(
        ({ target, anchor }) =>
          !existsSync(join(root, target)) ||
          (anchor !== undefined && !anchorsOf(target).includes(anchor)),
      )
    expect(broken.map(({ link }) => link)).toEqual([])
  })

  test('the index links to every page', () => {
    const index = 'src/manual/README.md'
    const linked = [index, ...linksOf(index).map(({ target }) => target)]
    expect(manualPages.filter((path) => !linked.includes(path))).toEqual([])
  })

  test("the developers' pages lead to no page for administrators", () => {
    const index = read('src/manual/README.md')
    const [, part] = /^## For administrators$([^]*?)^## /m.exec(index)!
    const adminPages = [...part!.matchAll(/\]\(([^)#]+)/g)].map(([, page]) => pagePathOf(page!))
    const links = manualPages.filter((path) => /\/library[\w-]*\.md$/.test(path)).flatMap(linksOf)

    expect(adminPages).toContain('src/manual/security.md')
    expect(
      links.filter(({ target }) => adminPages.includes(target)).map(({ link }) => link),
    ).toEqual([])
  })

  test('lines have at most 120 characters, tables aside', () => {
    const isLong = (line: string): boolean => line.length > 120 && !line.trim().startsWith('|')
    expect(documents.flatMap((path) => read(path).split('\n').filter(isLong))).toEqual([])
  })

  // At its prompt, the shell of macOS passes a comment on as arguments, and refuses a command with a
  // glob that matches no file.
  test('shell commands can be pasted into zsh: they have no comment or unquoted glob', () => {
    const isScriptFile = (text: string): boolean => text.startsWith('#!')
    const installsLinuxService = (text: string): boolean =>
      /^(apt install \.\/lampfield|useradd )/m.test(text)
    const withoutQuotedText = (text: string): string => text.replaceAll(/'[^']*'|"[^"]*"|\\./g, '')

    const unsafeLines = documents.flatMap((path) =>
      codeBlocksOf(path)
        .filter(({ language }) => ['sh', 'bash', 'shell'].includes(language))
        .filter(({ text }) => !isScriptFile(text) && !installsLinuxService(text))
        .flatMap(({ text }) => withoutQuotedText(text).split('\n'))
        .filter((line) => /(^|\s)#|[*?]|\[\S/.test(line))
        .map((line) => `${path}: ${line}`),
    )
    expect(unsafeLines).toEqual([])
  })

  test('every command and flag on a page exists', () => {
    const unknown = handwrittenPages.flatMap((path) => {
      const spans = [...proseOf(path).matchAll(/`(lampfield\s[^`]+)`/g)].map(([, span]) =>
        span!.replaceAll(/\s+/g, ' '),
      )
      const scripts = codeBlocksOf(path).filter(({ language }) => language === 'sh')
      const lines = scripts.flatMap(
        ({ text }) => text.match(/(?<=^|npx |[&|] )lampfield [^\n#&|>]+/gm) ?? [],
      )
      return [...spans, ...lines].filter((line) => {
        const command = commands.find(({ usage }) =>
          `${line} `.startsWith(`lampfield ${usage.replace(/ [<[].*/, '')} `),
        )
        const known = [
          '--help',
          '--version',
          ...Object.keys({ ...commonFlags, ...command?.options }).map((flag) => flag.split(' ')[0]),
        ]
        return (
          (command === undefined && !line.startsWith('lampfield -')) ||
          line.match(/(?<= )--[\w-]+/g)?.some((flag) => !known.includes(flag))
        )
      })
    })
    expect(unknown).toEqual([])
  })

  test('every example of lampfield.conf is accepted', () => {
    const config = join(directory, 'lampfield.conf')
    const findings = handwrittenPages.flatMap((path) =>
      codeBlocksOf(path)
        .filter(({ language }) => language === 'ini')
        .flatMap(({ text }) => {
          writeFileSync(config, text)
          const { errors, warnings } = readConfiguration({ config }, {})
          return [...errors, ...warnings].map(({ sentence }) => `${path}: ${sentence}`)
        }),
    )
    expect(findings).toEqual([])
  })

  test('every other example is run by a test, unless it is output', () => {
    const calls = filesIn('test', '.ts').flatMap((path) => [
      ...read(path).matchAll(/\bexample\(\s*'([^']+)',\s*'([^']+)',?\s*\)/g),
    ])
    const testedExamples = calls.map(
      ([, page, marker]) => `${pagePathOf(page!)}\n${example(page!, marker!)}`,
    )
    const blocks = handwrittenPages.flatMap((path) =>
      codeBlocksOf(path)
        .filter(({ language }) => !['ini', 'text', 'mermaid'].includes(language))
        .map(({ text }) => `${path}\n${text}`),
    )
    expect(blocks.filter((block) => !testedExamples.includes(block))).toEqual([])
  })

  test('the presence example is the program that is tested on three servers', () => {
    expect(read('src/examples/presence.ts')).toContain(example('library.md', 'WebSocketServer'))
  })

  test('the alert rules fire in Prometheus, on metrics that exist', (t) => {
    if (!hasPrerequisites('promtool')) return t.skip()
    const rules = example('monitoring.md', 'alert:')
    for (const name of rules.match(/lampfield_\w+/g)!) {
      expect(read('src/manual/reference/metrics.md')).toContain(`\`${name}\``)
    }
    const series = Object.entries({
      'up{job="lampfield",instance="down"}': 0,
      'up{job="lampfield",instance="well"}': 1,
      'lampfield_members{status="dead",instance="missing"}': 1,
      'lampfield_members{status="alive",instance="alone"}': 0,
      'lampfield_members{status="dead",instance="well"}': 0,
      'lampfield_members{status="alive",instance="well"}': 2,
      'lampfield_alarms{instance="refused"}': 0,
      'lampfield_asterisk_problems{instance="refused"}': 1,
      'lampfield_alarms{instance="well"}': 0,
    })
    const firing = ['down', 'missing', 'alone', 'refused'].map((instance) => ({
      labels: `{instance="${instance}"}`,
      value: 1,
    }))
    const check = {
      input_series: series.map(([name, value]) => ({ series: name, values: `${value}+0x10` })),
      promql_expr_test: [
        {
          expr: 'count by (instance) (ALERTS{alertstate="firing"})',
          eval_time: '8m',
          exp_samples: firing,
        },
      ],
    }
    writeFileSync(join(directory, 'rules.yml'), rules)
    writeFileSync(
      join(directory, 'test.yml'),
      JSON.stringify({ rule_files: ['rules.yml'], tests: [{ interval: '1m', ...check }] }),
    )
    execFileSync('promtool', ['test', 'rules', 'test.yml'], { cwd: directory, stdio: 'pipe' })
  })
})
