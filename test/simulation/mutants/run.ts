/**
 * Mutation testing: plants each bug from `mutants.ts` in a build of the sources, and verifies that
 * a history or test fails with the bug and passes without it.
 */
import { execFile, spawn } from 'node:child_process'
import { readFile } from 'node:fs/promises'
import { availableParallelism } from 'node:os'
import { dirname } from 'node:path'
import { createInterface } from 'node:readline'
import { promisify } from 'node:util'
import type { OnLoadArgs, OnLoadResult, Plugin } from 'esbuild'
import { bundleVariant } from '../../support/bundle.ts'
import { largeHeap } from '../../support/large-heap.ts'
import { createCommand } from '../command-line.ts'
import { mutantsByKind, type Mutant, type SimulationKind } from './mutants.ts'
import { compilePattern } from './pattern.ts'

/**
 * The search for a history that catches a mutant tries the seeds from 1 to this bound. A change to
 * a timer or a generator changes the history of every seed, so the bound is generous: a mutant that
 * one history in a hundred catches escapes the search with a probability of 2 in a billion.
 */
const maxSeed = 2000

// The child processes inherit this, because some mutants need a test in its real size.
process.env['TEST_LEVEL'] = 'full'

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

interface RunResult {
  readonly hasPassed: boolean
  readonly output: string
}

async function runNode(args: string[], env = {}): Promise<RunResult> {
  try {
    const options = { env: { ...process.env, NO_COLOR: '1', ...env } }
    const { stdout } = await promisify(execFile)(process.execPath, args, options)
    return { hasPassed: true, output: stdout }
  } catch (failure) {
    const { stdout, stderr } = failure as { stdout: string; stderr: string }
    return { hasPassed: false, output: `${stdout}\n${stderr}` }
  }
}

const simulatorPathOf = (kind: SimulationKind): string =>
  kind === 'bridge' ? 'test/simulation/simulate-bridge.ts' : 'test/simulation/simulate.ts'

const controlBuilds: Record<string, Promise<string>> = {}

function buildControl(kind: SimulationKind): Promise<string> {
  const simulator = simulatorPathOf(kind)
  controlBuilds[simulator] ??= bundleVariant(simulator, 'control', [
    withoutLibp2p,
    preserveBundleDirname,
  ])
  return controlBuilds[simulator]
}

async function buildMutant(
  kind: SimulationKind,
  { find, replace }: Mutant,
  name: string,
): Promise<string> {
  const filter =
    kind === 'bridge' ? /src\/pbx\/bridge\/.*\.ts$/ : /src\/(engine|pbx\/states)\/.*\.ts$/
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

  const program = await bundleVariant(simulatorPathOf(kind), name, [
    withoutLibp2p,
    mutation,
    preserveBundleDirname,
  ])
  if (matchCount !== 1) {
    throw new Error(`the source contains this ${matchCount} times, not once: ${find}`)
  }
  return program
}

/** Returns the arguments with which Node.js runs `count` histories in a build of the simulator. */
function simulatorArguments(
  program: string,
  { kind, mutant: { servers } }: Job,
  { firstSeed, count }: { firstSeed: number; count: number },
): string[] {
  return [
    ...largeHeap,
    program,
    `${count}`,
    `${firstSeed}`,
    ...(kind === 'network' || kind === 'bridge' ? [] : [`--${kind}`]),
    ...(servers === undefined ? [] : ['--servers', `${servers}`]),
  ]
}

interface Job {
  readonly number: number
  readonly kind: SimulationKind
  readonly mutant: Mutant
}

/** A failure of the mutated code, and the command that repeats the same run without the mutant. */
interface Detection {
  readonly reason: string
  readonly controlArguments: string[]
}

/** Runs histories on a mutated build until one violates an invariant. */
async function searchHistories(job: Job, buildName: string): Promise<Detection | undefined> {
  const program = await buildMutant(job.kind, job.mutant, buildName)
  const args = simulatorArguments(program, job, { firstSeed: 1, count: maxSeed })
  const search = spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'ignore'] })

  for await (const line of createInterface(search.stdout)) {
    const [reason, seed] = /^seed (\d+): invariant.*/.exec(line) ?? []
    if (reason === undefined) continue

    search.kill()
    const control = await buildControl(job.kind)
    const seeds = { firstSeed: Number(seed), count: 1 }
    return { reason, controlArguments: simulatorArguments(control, job, seeds) }
  }
  return undefined
}

/** Runs the mutant's own test on mutated sources. */
async function runTest({ find, replace, test }: Mutant): Promise<Detection | undefined> {
  const vitest = ['node_modules/vitest/vitest.mjs', 'run']
  const config = 'test/simulation/mutants/vitest.config.ts'
  const args = [...vitest, '--config', config, test!.file, '-t', test!.title]

  const env = { PATTERN: compilePattern(find).source, REPLACEMENT: replace }
  const { output } = await runNode(args, env)
  const [reason] = /^AssertionError: .*/m.exec(output) ?? []
  return reason === undefined ? undefined : { reason, controlArguments: args }
}

/** The control runs by their arguments, shared by mutants that the same history catches. */
const controlRuns: Record<string, Promise<RunResult>> = {}

async function testMutant(
  job: Job,
  buildName: string,
): Promise<{ isCaught: boolean; reason: string }> {
  const detection = await (job.kind === 'tests'
    ? runTest(job.mutant)
    : searchHistories(job, buildName))
  if (detection === undefined) return { isCaught: false, reason: 'NOT FOUND' }

  const { reason, controlArguments } = detection
  const control = await (controlRuns[controlArguments.join(' ')] ??= runNode(controlArguments))
  if (!control.hasPassed) return { isCaught: false, reason: `FAILS WITHOUT THE FAULT: ${reason}` }
  return { isCaught: true, reason }
}

const allJobs: Job[] = Object.entries(mutantsByKind)
  .flatMap(([kind, list]) => list.map((mutant) => ({ kind: kind as SimulationKind, mutant })))
  .map((job, index) => ({ ...job, number: index + 1 }))

const command = createCommand(
  'simulate -- mutants',
  'Checks that a history or test catches each mutant.',
)
  .argument('[numbers...]', `the mutants to run, from 1 to ${allJobs.length} (default: all)`)
  .parse()

function findJob(number: string): Job {
  return allJobs[Number(number) - 1] ?? command.error(`error: there is no mutant ${number}`)
}

const queue = command.args.length === 0 ? allJobs : command.args.map(findJob)
const jobCount = queue.length
let caughtCount = 0

/** Tests mutants from the queue, one at a time. Each worker overwrites only its own build. */
async function runWorker(worker: number): Promise<void> {
  for (let job = queue.shift(); job !== undefined; job = queue.shift()) {
    const { isCaught, reason } = await testMutant(job, `mutant${worker}`)
    if (isCaught) caughtCount += 1

    const { name, invariant } = job.mutant
    process.stdout.write(`${job.number}. ${name} (invariant ${invariant}): ${reason}\n`)
  }
}

await Promise.all(Array.from({ length: availableParallelism() }, (_, index) => runWorker(index)))
process.stdout.write(`${caughtCount} of ${jobCount} mutants were caught\n`)
process.exitCode = caughtCount === jobCount ? 0 : 1
