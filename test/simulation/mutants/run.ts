/**
 * Plants one fault after the other into a copy of the sources, and shows that a history or a test
 * finds each of them, and passes without it:
 * `npm run simulate:faults -- [number of the fault]`.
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
 * The simulator builds earlier releases with this module, which finds the repository from its own
 * place.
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

/** No history starts libp2p, which would take most of the time of each build and of each start. */
const withoutLibp2p: Plugin = {
  name: 'without libp2p',
  setup: (bundler) =>
    bundler.onLoad({ filter: /libp2p-network\.ts$/ }, () => ({
      contents: 'export class Libp2pNetwork {}',
    })),
}

/** Between two words or signs there can be any space, and a comma before the end of a list. */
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

/** A mutant runs histories until one fails. Its control runs only the first of them. */
async function runHistories(
  kind: SimulationKind,
  mutant: Mutant,
  variant: Variant,
): Promise<RunResult> {
  const { servers, seed = 1 } = mutant
  // The simulator runs if it is called by its real path.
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

/** Mutants that the same history or test catches share its control run. */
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
  list.map((mutant) => ({ kind: kind as SimulationKind, fault: mutant })),
)
for (const [index, { kind, fault: mutant }] of allMutants.entries()) {
  if (selectedNumbers.length > 0 && !selectedNumbers.includes(index + 1)) continue

  const { isCaught, reason } = await testMutant(kind, mutant)
  if (!isCaught) process.exitCode = 1
  process.stdout.write(`${index + 1}. ${mutant.name} (invariant ${mutant.invariant}): ${reason}\n`)
}
