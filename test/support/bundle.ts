import { execFile, execFileSync } from 'node:child_process'
import {
  existsSync,
  mkdirSync,
  readdirSync,
  renameSync,
  rmSync,
  statSync,
  utimesSync,
  writeFileSync,
} from 'node:fs'
import { join, parse } from 'node:path'
import { promisify } from 'node:util'
import { build, type Plugin } from 'esbuild'

const root = join(import.meta.dirname, '../..')
const cacheDirectory = join(root, 'node_modules', '.cache')

/**
 * Like the released program, it loads only the parts that a command needs. Suites run side by side
 * and build the same programs, so a file appears whole or not at all, and after its parts.
 */
async function buildForNode(
  source: string,
  outfile: string,
  plugins: Plugin[] = [],
): Promise<string> {
  const startedAt = new Date()
  const { dir, name, ext } = parse(outfile)
  const { outputFiles } = await build({
    entryPoints: [{ in: source, out: name }],
    outdir: dir,
    outExtension: { '.js': ext },
    chunkNames: `${name}-[hash]`,
    plugins,
    write: false,
    bundle: true,
    splitting: true,
    external: ['classic-level'],
    platform: 'node',
    format: 'esm',
    banner: {
      js: "import { createRequire } from 'node:module'; const require = createRequire(import.meta.url)",
    },
  })
  mkdirSync(dir, { recursive: true })
  const previousChunks = readdirSync(dir).flatMap((file) =>
    file.startsWith(`${name}-`) && file.endsWith(ext) ? [join(dir, file)] : [],
  )
  for (const { path, contents } of outputFiles.toSorted(
    (a, b) => Number(a.path === outfile) - Number(b.path === outfile),
  )) {
    const temporaryPath = `${path}.${process.pid}`
    writeFileSync(temporaryPath, contents, { mode: 0o755 })
    utimesSync(temporaryPath, startedAt, startedAt)
    renameSync(temporaryPath, path)
  }
  for (const file of previousChunks) {
    if (!outputFiles.some(({ path }) => path === file)) rmSync(file, { force: true })
  }
  return outfile
}

/**
 * Whether the build of a file began after the last change of these folders and of the packages. A
 * folder changes when a file leaves it.
 */
function isUpToDate(file: string, ...folders: readonly string[]): boolean {
  const pathsIn = (folder: string): string[] =>
    readdirSync(join(root, folder), { recursive: true, encoding: 'utf8' }).map((name) =>
      join(folder, name),
    )
  const sources = [
    'package.json',
    'node_modules/.package-lock.json',
    ...folders,
    ...folders.flatMap(pathsIn),
  ]
  const changedAt = Math.max(...sources.map((path) => statSync(join(root, path)).ctimeMs))
  return existsSync(file) && statSync(file).mtimeMs > changedAt
}

/**
 * Builds a program of this repository with its libraries, so that it starts in a third of the time.
 * Returns its path.
 */
export async function bundle(source: string): Promise<string> {
  // From here it finds the package and classic-level.
  const outfile = join(cacheDirectory, `lampfield-${source.replaceAll('/', '-')}.mjs`)
  return isUpToDate(outfile, 'src', 'test') ? outfile : buildForNode(join(root, source), outfile)
}

/** Builds a program with sources that these plugins change. The next build of this name replaces it. */
export function bundleVariant(source: string, name: string, plugins: Plugin[]): Promise<string> {
  const outfile = join(cacheDirectory, `lampfield-${name}-${source.replaceAll('/', '-')}.mjs`)
  return buildForNode(join(root, source), outfile, plugins)
}

/**
 * Builds the Debian package. Returns the name of the file, which is in the directory of this
 * repository.
 */
export async function buildDebianPackage(): Promise<string> {
  const architecture = execFileSync('dpkg', ['--print-architecture'], { encoding: 'utf8' }).trim()
  const existingPackage = readdirSync(root).find(
    (name) => name.endsWith(`_${architecture}.deb`) && isUpToDate(join(root, name), 'src'),
  )
  if (existingPackage !== undefined) return existingPackage
  const startedAt = new Date()
  const { stdout } = await promisify(execFile)('npm', ['run', 'deb'], { cwd: root })
  const name = /in '(.+\.deb)'/.exec(stdout)![1]!
  utimesSync(join(root, name), startedAt, startedAt)
  return name
}

/**
 * Builds the program of an earlier revision from the git history, or another of its sources, with
 * the libraries that it had. It does so once, until `node_modules` is removed. Returns the path of
 * the file.
 */
export async function bundleRevision(revision: string, source = 'cli/main'): Promise<string> {
  const directory = join(cacheDirectory, `lampfield-${revision}`)
  const outfile = join(directory, `dist/${source}.js`)
  if (existsSync(outfile)) return outfile
  if (!existsSync(directory)) unpackRevision(revision, directory)
  return buildForNode(join(directory, `src/${source}.ts`), outfile)
}

function unpackRevision(revision: string, directory: string): void {
  const temporaryDirectory = `${directory}.${process.pid}`
  mkdirSync(temporaryDirectory, { recursive: true })
  const run = (command: string): void =>
    void execFileSync('sh', ['-c', command, 'sh', revision, temporaryDirectory], {
      cwd: root,
      stdio: 'pipe',
    })
  try {
    run('git cat-file -e "$1^{commit}"')
  } catch (cause) {
    const remedy =
      'fetch the whole history with "git fetch --unshallow", or clone the repository again without --depth'
    throw new Error(
      `this clone does not have revision ${revision}, which the test compares with this one: ${remedy}`,
      { cause },
    )
  }
  run('git archive "$1" package.json package-lock.json src | tar -x -C "$2"')
  run('cd "$2" && npm ci --omit=dev --ignore-scripts --prefer-offline --no-audit --no-fund')
  // Another suite can have been quicker.
  if (existsSync(directory)) rmSync(temporaryDirectory, { recursive: true })
  else renameSync(temporaryDirectory, directory)
}
