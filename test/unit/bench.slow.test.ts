/** The bench as a new user runs it, on a machine that has nothing but Node.js. */
import { spawn } from 'node:child_process'
import { readFileSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { differencesOf } from '../../bench/suites/healing.ts'
import { withResult } from '../../bench/report/readme.ts'
import type { Result } from '../../bench/report/report.ts'
import { makeDirectory } from '../support/machine.ts'
import { read, root } from '../support/manual-pages.ts'
import { until } from '../support/wait.ts'

const directory = makeDirectory()
symlinkSync(process.execPath, join(directory, 'node'))
const { scripts } = JSON.parse(read('package.json')) as { scripts: { bench: string } }
const page = (): string => readFileSync(join(directory, 'index.html'), 'utf8')

interface Output {
  readonly isComplete: boolean
  readonly suites: readonly {
    name: string
    network: string
    figures: Record<string, Record<string, number[]>>
    leftOut: object
  }[]
}

/**
 * All processes of the bench share its standard error. So `code` is set only when none of them is
 * left.
 */
function bench(args: string) {
  const command = `exec ${scripts.bench} --json --out "$PATH" ${args}`
  const child = spawn('/bin/sh', ['-c', command], {
    cwd: root,
    env: { PATH: directory },
    detached: true,
  })
  const run = {
    out: '',
    err: '',
    code: undefined as number | null | undefined,
    pressCtrlC: () => process.kill(-child.pid!, 'SIGINT'),
  }
  child.stdout.on('data', (data: Buffer) => (run.out += data.toString()))
  child.stderr.on('data', (data: Buffer) => (run.err += data.toString()))
  child.on('close', (code) => (run.code = code))
  onTestFinished(() => void child.kill())
  return run
}

const timesOf = ({ figures }: Output['suites'][number]): Record<string, number[]> =>
  figures['time to converge (ms)'] ?? {}

test('by default it measures the convergence of real and of simulated nodes, in the sizes that it is given', async () => {
  const run = bench('--nodes 2 --keys 5 --loss 0,5 --partition 2')
  await until(() => run.code !== undefined, 240_000)
  expect(run).toMatchObject({
    code: 0,
    err: expect.stringMatching(/Real nodes[^]*step 1 of 9 [^]*Simulated[^]*step 9 of 9 /),
  })
  const { suites } = JSON.parse(run.out) as Output
  expect(suites.map((suite) => [suite.network, ...Object.keys(timesOf(suite))])).toEqual([
    [
      'loopback',
      'a single change',
      'a burst',
      'after a partition',
      'after a crash',
      'a node joins',
    ],
    ['simulated', '2 nodes'],
    ['simulated', '0 % loss', '5 % loss'],
    ['simulated', '2 s partition'],
  ])
  // A wait that is over before its event would give no time, or a negative one.
  expect(
    Math.min(...suites.flatMap((suite) => Object.values(timesOf(suite)).flat())),
  ).toBeGreaterThan(0)
  expect(page().match(/<svg/g)).toHaveLength(4)
})

test('it skips a suite that needs namespaces, and Ctrl-C stops a simulation and keeps the rows so far', async () => {
  // The second row would take minutes.
  const run = bench('--only tcp-loss --only cuts --nodes 20 --keys 2 --partition 0.1,3600')
  await until(() => run.err.includes('step 1 of 2 '), 240_000)
  run.pressCtrlC()
  await until(() => run.code !== undefined)
  expect(run.code).toBe(130)
  const { isComplete, suites } = JSON.parse(run.out) as Output
  expect(isComplete).toBe(false)
  expect(suites[0]!.leftOut).toEqual({ 'tcp-loss': expect.stringContaining('network namespaces') })
  expect(Object.keys(timesOf(suites[1]!))).toEqual(['0.1 s partition'])
  expect(page()).toContain('<td>0.1 s partition</td>')
})

test('a bad size is refused in one line', async () => {
  const run = bench('--nodes 3,many')
  await until(() => run.code !== undefined)
  expect(run).toMatchObject({
    code: 2,
    out: '',
    err: '--nodes is "many": use a whole number from 2 to 200\n',
  })
})

const resultOf = (name: string, sample = 1): Result => ({
  name,
  title: 'A title',
  network: 'loopback',
  about: {},
  isCurve: false,
  figures: new Map([['time (ms)', new Map([['a row', [sample]]])]]),
  leftOut: new Map(),
})
const emptyPage = ['machine', 'real', 'join']
  .map((name) => `<!-- ${name} -->\n<!-- /${name} -->\n`)
  .join('')
const publish = (before: string, result: Result, machine: string): string =>
  withResult(before, result, { machine, load: 1 })

test('a published figure has two significant digits', () => {
  expect(publish(emptyPage, resultOf('real', 62_594), 'revision a')).toContain('| 63,000 ')
})

test('the page names one revision for all tables only while all are of that revision', () => {
  const half = publish(emptyPage, resultOf('real'), 'revision a')
  const old = publish(half, resultOf('join'), 'revision a')
  expect(old).toContain('All tables: revision a.')

  const mixed = publish(old, resultOf('join'), 'revision b')
  expect(mixed).not.toContain('All tables')
  expect(mixed).toContain('- revision a: `real`.\n- revision b: `join`.')

  const renewed = publish(mixed, resultOf('real'), 'revision b')
  expect(renewed).toContain('All tables: revision b.')
  expect(renewed).not.toContain('revision a')
})

test('a key differs until all nodes show the same value, or none shows it', () => {
  const moments = differencesOf([
    [
      { at: 1, key: 'a', value: 'INUSE' },
      { at: 4, key: 'a', value: undefined },
    ],
    [
      { at: 2, key: 'a', value: 'INUSE' },
      { at: 3, key: 'a', value: undefined },
    ],
  ])
  expect(moments.map(({ keys }) => keys)).toEqual([1, 0, 1, 0])
})
