/**
 * Plants one fault after the other into a copy of the sources, and shows that a history or a test
 * finds each of them: `npm run simulate:faults -- [number of the fault]`.
 */
import { execFile } from 'node:child_process'
import { readFile, realpath } from 'node:fs/promises'
import { dirname } from 'node:path'
import { promisify } from 'node:util'
import type { OnLoadArgs, OnLoadResult, Plugin } from 'esbuild'
import { bundleVariant } from '../../support/bundle.ts'
import { faults, type Fault, type Kind } from './mutants.ts'

const historiesMax = 200

/**
 * The simulator builds earlier releases with this module, which finds the repository from its own
 * place.
 */
const staysInPlace: Plugin = {
  name: 'in place',
  setup(bundler) {
    bundler.onResolve({ filter: /^esbuild$/ }, () => ({ external: true }))
    bundler.onLoad({ filter: /support\/bundle\.ts$/ }, async ({ path }) => {
      const contents = (await readFile(path, 'utf8')).replace(
        'import.meta.dirname',
        JSON.stringify(dirname(path)),
      )
      return { contents, loader: 'ts' }
    })
  },
}

/** No history starts libp2p, which would take most of the time of each build and of each start. */
const withoutLibp2p: Plugin = {
  name: 'without libp2p',
  setup: (bundler) =>
    bundler.onLoad({ filter: /libp2p-network\.ts$/ }, () => ({
      contents: 'export class Libp2pNetwork {}',
    })),
}

/** Between two words or signs there can be any space, and a comma before the end of a list. */
function patternOf(find: string): RegExp {
  const parts = (find.match(/\w+|[^\s\w]/g) ?? []).map((part) =>
    part === ')' ? ',?\\s*\\)' : part.replace(/\W/, '\\$&'),
  )
  return new RegExp(parts.join('\\s*'), 'g')
}

/** Runs the test of a fault on sources that have it. Returns the assertion that fails. */
async function findByTest({ find, replace, test }: Fault): Promise<string | undefined> {
  const env = {
    ...process.env,
    NO_COLOR: '1',
    PATTERN: patternOf(find).source,
    REPLACEMENT: replace,
  }
  const words = [
    'vitest',
    'run',
    '--config',
    'test/simulation/mutants/vitest.config.ts',
    test!.file,
    '-t',
    test!.title,
  ]
  const { stderr } = await promisify(execFile)('npx', words, { env }).catch(
    (failure: { stderr: string }) => failure,
  )
  return /^AssertionError: .*/m.exec(stderr)?.[0]
}

async function findByHistories(kind: Kind, fault: Fault): Promise<string | undefined> {
  return /^seed \d+: invariant.*/m.exec(await plant(kind, fault))?.[0]
}

/** Builds the simulator from sources with this fault, and returns what it reports. */
async function plant(kind: Kind, { find, replace, servers, seed = 1 }: Fault): Promise<string> {
  const room = kind === 'bridge' ? 'asterisk' : 'cluster'
  const pattern = patternOf(find)
  let count = 0
  const edit = async ({ path }: OnLoadArgs): Promise<OnLoadResult> => {
    const source = await readFile(path, 'utf8')
    const contents = source.replace(pattern, () => {
      count += 1
      return replace
    })
    return { contents, loader: 'ts' }
  }
  const simulator =
    kind === 'bridge' ? 'test/simulation/generators/bridge.ts' : 'test/simulation/simulate.ts'
  const program = await bundleVariant(simulator, [
    withoutLibp2p,
    {
      name: 'fault',
      setup: (bundler) =>
        bundler.onLoad(
          { filter: new RegExp(`src/${room === 'cluster' ? '(cluster|model)' : room}/.*\\.ts$`) },
          edit,
        ),
    },
    staysInPlace,
  ])
  if (count !== 1) {
    throw new Error(`src/${room} contains this ${count} times, in place of once: ${find}`)
  }
  // The simulator runs if it is called by its real path.
  const run = promisify(execFile)(process.execPath, [
    await realpath(program),
    `${historiesMax}`,
    `${seed}`,
    '--first',
    ...(kind === 'network' || kind === 'bridge' ? [] : [`--${kind}`]),
    ...(servers === undefined ? [] : ['--servers', `${servers}`]),
  ])
  return run.then(
    ({ stdout }) => stdout,
    ({ stdout }: { stdout: string }) => stdout,
  )
}

const chosen = process.argv.slice(2).map(Number)
let missed = 0
const all = Object.entries(faults).flatMap(([kind, list]) =>
  list.map((fault) => ({ kind: kind as Kind, fault })),
)
for (const [index, { kind, fault }] of all.entries()) {
  if (chosen.length > 0 && !chosen.includes(index + 1)) continue
  const found = await (kind === 'tests' ? findByTest(fault) : findByHistories(kind, fault))
  if (found === undefined) missed += 1
  process.stdout.write(
    `${index + 1}. ${fault.name} (invariant ${fault.invariant}): ${found ?? 'NOT FOUND'}\n`,
  )
}
process.exitCode = missed === 0 ? 0 : 1
