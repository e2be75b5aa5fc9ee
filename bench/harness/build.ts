/** Builds Lampfield as one file with its libraries, because a process starts faster so. */
import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync, rmSync } from 'node:fs'
import { basename, dirname, resolve } from 'node:path'
import { build } from 'esbuild'

const cache = `${process.cwd()}/node_modules/.cache/lampfield-bench`
/** From here the worker finds the packages of both `bench/package.json` and `package.json`. */
export const workerFile: string = `${process.cwd()}/bench/node_modules/.cache/worker.mjs`

/** What the built file of a checkout exports. */
export type Built = typeof import('lampfield') &
  typeof import('lampfield/testing') &
  typeof import('../../src/control/server.ts') &
  // Releases up to 0.5 lack this file.
  Partial<typeof import('../../src/cli/daemon/heap.ts')>

/**
 * `source` is the directory of a checkout, or a git revision. Returns the built file. The program
 * is split as by `npm run build:program`, so that a daemon loads the same code as an installed one.
 */
export async function buildLampfield(source: string, name: string): Promise<string> {
  const checkout = existsSync(`${source}/src`) ? source : unpack(source)
  const banner =
    "import { createRequire } from 'node:module'; const require = createRequire(import.meta.url)"
  const outfile = `${cache}/${name}.mjs`
  const common = { bundle: true, platform: 'node', format: 'esm', logLevel: 'warning' } as const
  const whole = { ...common, external: ['classic-level'], banner: { js: banner } }
  const contents = ['index', 'testing', 'control/server', 'cli/daemon/heap']
    .filter((file) => existsSync(`${checkout}/src/${file}.ts`))
    .map((file) => `export * from './src/${file}.ts'`)
    .join('\n')
  const outdir = dirname(programOf(outfile))
  await Promise.all([
    build({ ...whole, stdin: { contents, resolveDir: resolve(checkout) }, outfile }),
    build({ ...whole, entryPoints: [`${checkout}/src/cli/main.ts`], splitting: true, outdir }),
    build({
      ...common,
      entryPoints: ['bench/harness/worker.ts'],
      packages: 'external',
      outfile: workerFile,
    }),
  ])
  return outfile
}

/** The program of a built file. It finds `package.json` two directories above itself. */
export const programOf = (lampfield: string): string =>
  resolve(`.artifacts/program-${basename(lampfield, '.mjs')}/main.js`)

/**
 * The sources of a revision lie below this checkout until the process exits, so they are built with
 * its libraries.
 */
function unpack(revision: string): string {
  const directory = `.artifacts/revision-${process.pid}`
  mkdirSync(directory, { recursive: true })
  process.on('exit', () => rmSync(directory, { recursive: true, force: true }))
  const input = execFileSync(
    'git',
    ['archive', '--end-of-options', revision, 'src', 'tsconfig.json'],
    {
      maxBuffer: Number.POSITIVE_INFINITY,
    },
  )
  execFileSync('tar', ['-x', '-C', directory], { input })
  return directory
}
