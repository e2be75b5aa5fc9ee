import { execFile, execFileSync } from 'node:child_process'
import { existsSync, mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { build, type BuildOptions, type Plugin } from 'esbuild'

const root = join(import.meta.dirname, '..')
const cache = join(root, 'node_modules', '.cache')

const forNode: BuildOptions = {
  bundle: true,
  external: ['classic-level'],
  platform: 'node',
  format: 'esm',
  banner: { js: "import { createRequire } from 'node:module'; const require = createRequire(import.meta.url)" },
}

/** Builds a program of this repository as one file with its libraries, which starts in a third of the time. Returns the path of the file. */
export async function bundle(source: string, plugins: Plugin[] = []): Promise<string> {
  // From here it finds the package and classic-level.
  const outfile = join(cache, `lampfield-${source.replaceAll('/', '-')}.mjs`)
  await build({ ...forNode, entryPoints: [join(root, source)], outfile, plugins })
  return outfile
}

/** Builds the Debian package. Returns the name of the file, which is in the directory of this repository. */
export async function buildDebianPackage(): Promise<string> {
  const { stdout } = await promisify(execFile)('npm', ['run', 'deb'], { cwd: root })
  return /in '(.+\.deb)'/.exec(stdout)![1]!
}

/**
 * Builds the program of an earlier revision from the git history, or another of its sources, with the libraries that it had. It does so once, until
 * `node_modules` is removed. Returns the path of the file.
 */
export async function bundleRevision(revision: string, source = 'cli/main'): Promise<string> {
  const directory = join(cache, `lampfield-${revision}`)
  const outfile = join(directory, `dist/${source}.js`)
  if (existsSync(outfile)) return outfile
  if (!existsSync(join(directory, 'dist'))) unpack(revision, directory)
  await build({ ...forNode, entryPoints: [join(directory, `src/${source}.ts`)], outfile })
  return outfile
}

function unpack(revision: string, directory: string): void {
  mkdirSync(directory, { recursive: true })
  const run = (command: string): void => void execFileSync('sh', ['-c', command, 'sh', revision, directory], { cwd: root, stdio: 'pipe' })
  try {
    run('git cat-file -e "$1^{commit}"')
  } catch (cause) {
    const remedy = 'fetch the whole history with "git fetch --unshallow", or clone the repository again without --depth'
    throw new Error(`this clone does not have revision ${revision}, which the test compares with this one: ${remedy}`, { cause })
  }
  run('git archive "$1" package.json package-lock.json src | tar -x -C "$2"')
  run('cd "$2" && npm ci --omit=dev --ignore-scripts --prefer-offline --no-audit --no-fund')
}
