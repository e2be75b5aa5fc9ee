import { execFile } from 'node:child_process'
import { mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import { promisify } from 'node:util'
import { range } from '../../harness/numbers.ts'
import type { Row, Experiment } from '../../harness/experiment.ts'
import { now } from '../../harness/time.ts'

const execFileAsync = promisify(execFile)

const startCount = 7
const project = resolve('.artifacts/startup-project')

/** What an application prints. The times are on the clock of `now`, in milliseconds. */
interface StartReport {
  readonly importedAt: number
  readonly startedAt: number
  readonly processorMs: number
}

const applicationOf = (library: string): string => `
import { createNode } from ${JSON.stringify(library)}
const now = () => Number(process.hrtime.bigint()) / 1e6
const importedAt = now()

const node = createNode({ cluster: 'bench', clusterKey: '01'.repeat(32), mdns: false, listen: ['127.0.0.1:0'] })
await node.start()
const { user, system } = process.cpuUsage()
console.log(JSON.stringify({ importedAt, startedAt: now(), processorMs: (user + system) / 1000 }))
await node.stop()`

/** measurements.md describes the method. */
export const applicationStart: Experiment = {
  title: `An application imports the library and starts a node, ${startCount} times. Times are from \`node app.js\``,
  network: 'loopback',

  async run(bench) {
    rmSync(project, { recursive: true, force: true })
    mkdirSync(project, { recursive: true })
    writeFileSync(join(project, 'package.json'), '{ "private": true, "type": "module" }')

    // The build given by `--against` has the same form, but is no package.
    if (!bench.isBaseline) await installPackage()
    const library = bench.isBaseline ? pathToFileURL(bench.lampfield).href : 'lampfield'
    writeFileSync(join(project, 'app.js'), applicationOf(library))

    const row = bench.beginRow('the package, as installed')
    // Leave the first start unmeasured, because it fills the cache of the file system.
    await runApplication()
    for (const _ of range(startCount)) await measureStart(row)
    rmSync(project, { recursive: true })
  },
}

/** Builds the package of this checkout, and installs it in the project as the manual describes. */
async function installPackage(): Promise<void> {
  const { stdout } = await execFileAsync('npm', ['pack', '--pack-destination', project])
  const tarball = stdout.trim().split('\n').at(-1)!

  const flags = ['--prefer-offline', '--no-audit', '--no-fund']
  await execFileAsync('npm', ['install', '--prefix', project, ...flags, join(project, tarball)])
}

async function measureStart(row: Row): Promise<void> {
  const launchedAt = now()
  const { importedAt, startedAt, processorMs } = await runApplication()

  row.add('the library is imported (ms)', importedAt - launchedAt)
  row.add('the node has started (ms)', startedAt - launchedAt)
  row.add('processor time until then (ms)', processorMs)
}

async function runApplication(): Promise<StartReport> {
  // An application has no compile cache unless it asks for one.
  const env = { ...process.env, NODE_COMPILE_CACHE: undefined }
  const { stdout } = await execFileAsync(process.execPath, ['app.js'], { cwd: project, env })
  return JSON.parse(stdout) as StartReport
}
