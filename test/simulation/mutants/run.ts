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

type Variant = 'mutant' | 'control'

interface Run {
  readonly hasPassed: boolean
  readonly output: string
}

async function runProgram(program: string, args: string[], env = {}): Promise<Run> {
  try {
    const options = { env: { ...process.env, NO_COLOR: '1', ...env } }
    const { stdout } = await promisify(execFile)(program, args, options)
    return { hasPassed: true, output: stdout }
  } catch (failure) {
    const { stdout, stderr } = failure as { stdout: string; stderr: string }
    return { hasPassed: false, output: `${stdout}\n${stderr}` }
  }
}

function runTest({ find, replace, test }: Fault, variant: Variant): Promise<Run> {
  const config = 'test/simulation/mutants/vitest.config.ts'
  const env = variant === 'mutant' ? { PATTERN: patternOf(find).source, REPLACEMENT: replace } : {}
  return runProgram(
    'npx',
    ['vitest', 'run', '--config', config, test!.file, '-t', test!.title],
    env,
  )
}

/** A mutant runs histories until one fails. Its control runs only the first of them. */
async function runHistories(kind: Kind, fault: Fault, variant: Variant): Promise<Run> {
  const { servers, seed = 1 } = fault
  // The simulator runs if it is called by its real path.
  return runProgram(process.execPath, [
    await realpath(await (variant === 'mutant' ? buildMutant(kind, fault) : buildControl(kind))),
    `${variant === 'mutant' ? historiesMax : 1}`,
    `${seed}`,
    '--first',
    ...(kind === 'network' || kind === 'bridge' ? [] : [`--${kind}`]),
    ...(servers === undefined ? [] : ['--servers', `${servers}`]),
  ])
}

const simulatorOf = (kind: Kind): string =>
  kind === 'bridge' ? 'test/simulation/generators/bridge.ts' : 'test/simulation/simulate.ts'

const controlBuilds: Record<string, Promise<string>> = {}

function buildControl(kind: Kind): Promise<string> {
  const simulator = simulatorOf(kind)
  controlBuilds[simulator] ??= bundleVariant(simulator, 'control', [withoutLibp2p, staysInPlace])
  return controlBuilds[simulator]
}

async function buildMutant(kind: Kind, { find, replace }: Fault): Promise<string> {
  const filter = kind === 'bridge' ? /src\/asterisk\/.*\.ts$/ : /src\/(cluster|model)\/.*\.ts$/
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
  const mutation: Plugin = { name: 'fault', setup: (bundler) => bundler.onLoad({ filter }, edit) }

  const program = await bundleVariant(simulatorOf(kind), 'mutant', [
    withoutLibp2p,
    mutation,
    staysInPlace,
  ])
  if (count !== 1) throw new Error(`the source contains this ${count} times, not once: ${find}`)
  return program
}

const run = (kind: Kind, fault: Fault, variant: Variant): Promise<Run> =>
  kind === 'tests' ? runTest(fault, variant) : runHistories(kind, fault, variant)

/** Mutants that the same history or test catches share its control run. */
const controls = new Map<string, Run>()

async function judge(kind: Kind, fault: Fault): Promise<{ isCaught: boolean; reason: string }> {
  const { output } = await run(kind, fault, 'mutant')
  const failure = kind === 'tests' ? /^AssertionError: .*/m : /^seed (\d+): invariant.*/m
  const [reason, seed = 1] = failure.exec(output) ?? []
  if (reason === undefined) return { isCaught: false, reason: 'NOT FOUND' }

  const id = JSON.stringify([kind, seed, fault.servers, fault.test])
  const control = controls.get(id) ?? (await run(kind, { ...fault, seed: Number(seed) }, 'control'))
  controls.set(id, control)
  if (!control.hasPassed) return { isCaught: false, reason: `FAILS WITHOUT THE FAULT: ${reason}` }

  const hasMoved = Number(seed) !== (fault.seed ?? 1)
  return { isCaught: true, reason: hasMoved ? `${reason} (update its seed)` : reason }
}

const chosen = process.argv.slice(2).map(Number)
const all = Object.entries(faults).flatMap(([kind, list]) =>
  list.map((fault) => ({ kind: kind as Kind, fault })),
)
for (const [index, { kind, fault }] of all.entries()) {
  if (chosen.length > 0 && !chosen.includes(index + 1)) continue

  const { isCaught, reason } = await judge(kind, fault)
  if (!isCaught) process.exitCode = 1
  process.stdout.write(`${index + 1}. ${fault.name} (invariant ${fault.invariant}): ${reason}\n`)
}
