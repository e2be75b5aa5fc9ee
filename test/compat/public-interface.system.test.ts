/**
 * Checks that every command, flag, setting, route, metric and export of the last release
 * still exists. The tests in `test/compat` check their behaviour.
 */
import { execFile, spawn } from 'node:child_process'
import { dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { describe, expect, test, type TestContext } from 'vitest'
import { bundle, bundleRevision } from '../support/bundle.ts'
import { freePort, makeTempDirectory } from '../support/machine.ts'
import { supportedReleases, revisions } from '../support/releases.ts'
import { until } from '../support/wait.ts'
import { fetchWithToken, presetHttpToken } from '../support/http-token.ts'

const directory = makeTempDirectory()
const releases = await Promise.all(
  supportedReleases.map((release) => bundleRevision(revisions[release])),
)
const programs = [await bundle('src/app/cli/main.ts'), ...releases]

const runProgram = async (program: string, ...args: readonly string[]): Promise<string> =>
  (await promisify(execFile)(process.execPath, [program, ...args])).stdout
const captureAll = (text: string, pattern: RegExp): string[] =>
  [...text.matchAll(pattern)].map(([, name]) => name!)

/** The names that the change log lists as removed since the last release. */
const removedOnPurpose = new Set<string>()

/**
 * Asserts that the first list contains every name in the other lists. `minCount` guards against
 * passing only because the names of an earlier release could not be extracted.
 */
function expectNoneRemoved(
  [today, ...earlier]: readonly (readonly string[])[],
  minCount: number,
): void {
  for (const before of earlier) {
    expect(new Set(before).size).toBeGreaterThan(minCount)
    const removed = before.filter((name) => !today!.includes(name))
    expect(removed.filter((name) => !removedOnPurpose.has(name))).toEqual([])
  }
}

/** Lists a command's flags and subcommands recursively, by parsing the output of `--help`. */
async function commandsOf(program: string, commandPath: readonly string[] = []): Promise<string[]> {
  const help = await runProgram(program, ...commandPath, '--help')
  const names = captureAll(help, /^ {2}(?:-\w, )?(--?[a-z][\w-]*)/gm).map((flag) =>
    [...commandPath, flag].join(' '),
  )
  const list = help
    .split('\n\n')
    .filter((section) => /^(?!.*Options|Arguments|Examples).*:\n/.test(section))
    .join('\n')
  for (const word of captureAll(list, /^ {2}([a-z][\w-]*)/gm)) {
    if (word !== 'help') names.push(...(await commandsOf(program, [...commandPath, word])))
  }
  return names
}

/**
 * Starts a daemon, and lists its HTTP routes with their parameters and response fields, and its
 * metrics.
 */
async function httpInterfaceOf(program: string, t: TestContext): Promise<string[]> {
  const port = await freePort()
  const flags = [
    '--data-dir',
    join(directory, String(port)),
    '--no-mdns',
    '--listen',
    '127.0.0.1:0',
    '--http',
    `127.0.0.1:${port}`,
  ]
  presetHttpToken(join(directory, String(port)))
  const node = spawn(process.execPath, [program, 'start', ...flags], { stdio: 'ignore' })
  t.onTestFinished(() => void node.kill('SIGKILL'))
  const get = (path: string): Promise<Response> => fetchWithToken(`http://127.0.0.1:${port}${path}`)
  await until(() => get('/healthz').then(Boolean, () => false))
  const { paths } = (await (await get('/api/v1/openapi.json')).json()) as {
    paths: Record<string, Record<string, any>>
  }
  const fieldsOf = (schema: unknown): string[] =>
    typeof schema === 'object' && schema !== null
      ? Object.entries(schema).flatMap(([key, part]) => [
          ...(key === 'properties' ? Object.keys(part) : []),
          ...fieldsOf(part),
        ])
      : []
  const routes = Object.entries(paths).flatMap(([path, methods]) =>
    Object.entries(methods).flatMap(([method, { parameters = [], responses }]) =>
      [
        '',
        ...parameters.map(({ name }: { name: string }) => `?${name}`),
        ...fieldsOf(responses),
      ].map((part) => `${method} ${path} ${part}`),
    ),
  )
  return [
    ...routes,
    ...captureAll(
      await (await get('/metrics')).text(),
      /^# HELP (lampfield_\w+) (?!The same as lampfield_)/gm,
    ),
  ]
}

/** Lists the members of a class, including those that it inherits. */
const membersOf = (prototype: object | null = null): string[] =>
  prototype === null || prototype === Object.prototype
    ? []
    : [...Object.getOwnPropertyNames(prototype), ...membersOf(Object.getPrototypeOf(prototype))]

describe('the public interface of earlier releases', () => {
  test('still has every command and flag', async () => {
    expectNoneRemoved(await Promise.all(programs.map((program) => commandsOf(program))), 60)
  })

  test('still has every setting', async () => {
    const settingsOf = (sample: string): string[] =>
      sample
        .split(/^;? ?(?=\[\w+\]$)/m)
        .flatMap((section) =>
          captureAll(section, /^;? ?(\w+) =/gm).map((name) => `${section.split('\n')[0]} ${name}`),
        )
    expectNoneRemoved(
      await Promise.all(
        programs.map(async (program) => settingsOf(await runProgram(program, 'config', 'sample'))),
      ),
      25,
    )
  })

  test('still has every route, parameter, field and metric', async (t) => {
    expectNoneRemoved(
      await Promise.all(programs.map((program) => httpInterfaceOf(program, t))),
      200,
    )
  })

  test('still has every export of the library, with its methods', async () => {
    const exportsOf = async (source: string): Promise<string[]> => {
      const exported = {
        ...(await import(join(source, 'index.ts'))),
        ...(await import(join(source, 'testing.ts'))),
      }
      const cluster = new exported.VirtualCluster({ seed: 1 })
      const classes = {
        ...exported,
        VirtualLan: cluster.hub.constructor,
        VirtualServer: (await cluster.add(1))[0].constructor,
      }
      return Object.entries<any>(classes).flatMap(([name, value]) => [
        name,
        ...membersOf(value.prototype).map((member) => `${name}.${member}`),
      ])
    }
    const sources = [
      join(import.meta.dirname, '../../src'),
      ...releases.map((program) => join(dirname(program), '../../src')),
    ]
    const lists = await Promise.all(sources.map(exportsOf))
    expectNoneRemoved(lists, 70)
  })
})
