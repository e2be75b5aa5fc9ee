/**
 * Mutation testing: plants each bug from `mutants.ts` in a build of the sources, and verifies that
 * a history or test fails with the bug and passes without it.
 *
 * Usage: `npm run simulate:faults -- [numbers of the mutants]`
 */
import { execFile } from 'node:child_process'
import { readFile, realpath } from 'node:fs/promises'
import { dirname } from 'node:path'
import { promisify } from 'node:util'
import type { OnLoadArgs, OnLoadResult, Plugin } from 'esbuild'
import { bundleVariant } from '../../support/bundle.ts'
import { mutantsByKind, type Mutant, type SimulationKind } from './mutants.ts'

const maxHistories = 200

/**
 * Pins `import.meta.dirname` in support/bundle.ts to its source location. The bundled simulator
 * uses that module to build earlier releases, and it finds the repository relative to itself.
 */
const preserveBundleDirname: Plugin = {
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

/**
 * Stubs out libp2p, which no simulation uses and which would dominate the build and startup time.
 */
const withoutLibp2p: Plugin = {
  name: 'without libp2p',
  setup: (bundler) =>
    bundler.onLoad({ filter: /libp2p-network\.ts$/ }, () => ({
      contents: 'export class Libp2pNetwork {}',
    })),
}

/**
 * Compiles a mutant's `find` into a regular expression that ignores formatting: it allows any
 * whitespace between tokens, and a trailing comma before a closing parenthesis.
 */
function compilePattern(find: string): RegExp {
  const parts = (find.match(/\w+|[^\s\w]/g) ?? []).map((part) =>
    part === ')' ? ',?\\s*\\)' : part.replace(/\W/, '\\$&'),
  )
  return new RegExp(parts.join('\\s*'), 'g')
}

type Variant = 'mutant' | 'control'

interface RunResult {
  readonly hasPassed: boolean
  readonly output: string
}

async function runProgram(program: string, args: string[], env = {}): Promise<RunResult> {
  try {
    const options = { env: { ...process.env, NO_COLOR: '1', ...env } }
    const { stdout } = await promisify(execFile)(program, args, options)
    return { hasPassed: true, output: stdout }
  } catch (failure) {
    const { stdout, stderr } = failure as { stdout: string; stderr: string }
    return { hasPassed: false, output: `${stdout}\n${stderr}` }
  }
}

function runTest({ find, replace, test }: Mutant, variant: Variant): Promise<RunResult> {
  const config = 'test/simulation/mutants/vitest.config.ts'
  const env =
    variant === 'mutant' ? { PATTERN: compilePattern(find).source, REPLACEMENT: replace } : {}
  return runProgram(
    'npx',
    ['vitest', 'run', '--config', config, test!.file, '-t', test!.title],
    env,
  )
}

/**
 * Runs the simulator from the mutant's seed. The mutated build runs until a history fails, while
 * the unmodified control build runs only that one seed.
 */
async function runHistories(
  kind: SimulationKind,
  mutant: Mutant,
  variant: Variant,
): Promise<RunResult> {
  const { servers, seed = 1 } = mutant
  // Resolve symlinks, because the bridge simulator only starts if `process.argv[1]` is its real
  // path.
  return runProgram(process.execPath, [
    await realpath(await (variant === 'mutant' ? buildMutant(kind, mutant) : buildControl(kind))),
    `${variant === 'mutant' ? maxHistories : 1}`,
    `${seed}`,
    '--first',
    ...(kind === 'network' || kind === 'bridge' ? [] : [`--${kind}`]),
    ...(servers === undefined ? [] : ['--servers', `${servers}`]),
  ])
}

const simulatorPathOf = (kind: SimulationKind): string =>
  kind === 'bridge' ? 'test/simulation/generators/bridge.ts' : 'test/simulation/simulate.ts'

const controlBuilds: Record<string, Promise<string>> = {}

function buildControl(kind: SimulationKind): Promise<string> {
  const simulator = simulatorPathOf(kind)
  controlBuilds[simulator] ??= bundleVariant(simulator, 'control', [
    withoutLibp2p,
    preserveBundleDirname,
  ])
  return controlBuilds[simulator]
}

async function buildMutant(kind: SimulationKind, { find, replace }: Mutant): Promise<string> {
  const filter = kind === 'bridge' ? /src\/asterisk\/.*\.ts$/ : /src\/(cluster|model)\/.*\.ts$/
  const pattern = compilePattern(find)
  let matchCount = 0
  const applyMutation = async ({ path }: OnLoadArgs): Promise<OnLoadResult> => {
    const source = await readFile(path, 'utf8')
    const contents = source.replace(pattern, () => {
      matchCount += 1
      return replace
    })
    return { contents, loader: 'ts' }
  }
  const mutation: Plugin = {
    name: 'fault',
    setup: (bundler) => bundler.onLoad({ filter }, applyMutation),
  }

  const program = await bundleVariant(simulatorPathOf(kind), 'mutant', [
    withoutLibp2p,
    mutation,
    preserveBundleDirname,
  ])
  if (matchCount !== 1) {
    throw new Error(`the source contains this ${matchCount} times, not once: ${find}`)
  }
  return program
}

const runVariant = (kind: SimulationKind, mutant: Mutant, variant: Variant): Promise<RunResult> =>
  kind === 'tests' ? runTest(mutant, variant) : runHistories(kind, mutant, variant)

/** Cached results of control runs, shared by mutants that the same history or test catches. */
const controlResults = new Map<string, RunResult>()

async function testMutant(
  kind: SimulationKind,
  mutant: Mutant,
): Promise<{ isCaught: boolean; reason: string }> {
  const { output } = await runVariant(kind, mutant, 'mutant')
  const failure = kind === 'tests' ? /^AssertionError: .*/m : /^seed (\d+): invariant.*/m
  const [reason, seed = 1] = failure.exec(output) ?? []
  if (reason === undefined) return { isCaught: false, reason: 'NOT FOUND' }

  const id = JSON.stringify([kind, seed, mutant.servers, mutant.test])
  const control =
    controlResults.get(id) ?? (await runVariant(kind, { ...mutant, seed: Number(seed) }, 'control'))
  controlResults.set(id, control)
  if (!control.hasPassed) return { isCaught: false, reason: `FAILS WITHOUT THE FAULT: ${reason}` }

  const hasSeedChanged = Number(seed) !== (mutant.seed ?? 1)
  return { isCaught: true, reason: hasSeedChanged ? `${reason} (update its seed)` : reason }
}

const selectedNumbers = process.argv.slice(2).map(Number)
const allMutants = Object.entries(mutantsByKind).flatMap(([kind, list]) =>
  list.map((mutant) => ({ kind: kind as SimulationKind, mutant })),
)
for (const [index, { kind, mutant }] of allMutants.entries()) {
  if (selectedNumbers.length > 0 && !selectedNumbers.includes(index + 1)) continue

  const { isCaught, reason } = await testMutant(kind, mutant)
  if (!isCaught) process.exitCode = 1
  process.stdout.write(`${index + 1}. ${mutant.name} (invariant ${mutant.invariant}): ${reason}\n`)
}
