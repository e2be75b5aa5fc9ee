/**
 * Build script that writes the licence notices of all libraries bundled into the CLI and the web
 * UI. Its only argument is the path of the output file, which both the npm package and the Debian
 * package ship.
 */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { build } from 'esbuild'

interface PackageManifest {
  readonly name: string
  readonly version: string
  /** An SPDX expression, such as `Apache-2.0 OR MIT`. */
  readonly license: string
  readonly author?: string | { readonly name: string }
}

const repositoryRoot = join(import.meta.dirname, '../..')
const readRepositoryFile = (path: string): string =>
  readFileSync(join(repositoryRoot, path), 'utf8').replaceAll('\r\n', '\n').trim()
const formatSection = (heading: string, text: string): string =>
  `${'='.repeat(80)}\n${heading}\n\n${text}\n`

/**
 * Licence files of the C++ libraries that are compiled into the native addon of the `classic-level`
 * package. They are listed by hand because the bundler only detects JavaScript dependencies.
 */
const nativeLicencePaths = {
  LevelDB: 'node_modules/classic-level/deps/leveldb/leveldb-1.20/LICENSE',
  Snappy: 'node_modules/classic-level/deps/snappy/snappy/COPYING',
}

/**
 * Standard licence texts, for libraries that name their licence without including its text. If a
 * library offers a choice of licences, the first match in this table is used.
 */
const standardTerms = {
  // Take the MIT licence text from this project's LICENSE file, without the title and the copyright
  // line.
  MIT: readRepositoryFile('LICENSE').split('\n\n').slice(2).join('\n\n'),
  'Apache-2.0': readRepositoryFile('node_modules/typescript/LICENSE.txt'),
}

/**
 * A licence file shorter than this is assumed to only refer to a licence instead of containing it.
 * For comparison, the very short ISC licence has about 730 characters.
 */
const minLicenceTextLength = 650

async function findBundledPackageDirectories(): Promise<string[]> {
  const { metafile } = await build({
    absWorkingDir: repositoryRoot,
    entryPoints: ['src/app/cli/main.ts', 'src/app/web-ui/main.tsx'],
    bundle: true,
    platform: 'node',
    format: 'esm',
    outdir: 'dist',
    write: false,
    metafile: true,
  })
  const directories = Object.keys(metafile.inputs).flatMap(
    (path) => /^.*node_modules\/(?:@[^/]+\/)?[^/]+/.exec(path) ?? [],
  )
  return [...new Set(directories)]
}

function formatNotice(directory: string): string {
  const manifest = JSON.parse(
    readRepositoryFile(join(directory, 'package.json')),
  ) as PackageManifest
  const heading = `${manifest.name} ${manifest.version} (${manifest.license})`
  const licenceText = readdirSync(join(repositoryRoot, directory))
    .filter((name) => /^(licen[cs]e|copying|notice)/i.test(name))
    .map((name) => readRepositoryFile(join(directory, name)))
    .join('\n\n')

  if (licenceText.length >= minLicenceTextLength) return formatSection(heading, licenceText)
  return formatSection(
    heading,
    `${licenceText || formatCopyright(manifest)}\n\n${standardLicenceTextOf(manifest)}`,
  )
}

function formatCopyright({ name, author }: PackageManifest): string {
  const holder = typeof author === 'object' ? author.name : author
  return `Copyright (c) ${holder || `the authors of ${name}`}`
}

function standardLicenceTextOf({ name, license }: PackageManifest): string {
  const offeredLicences = license.split(' OR ')
  const [, terms] = Object.entries(standardTerms).find(([id]) => offeredLicences.includes(id)) ?? []
  if (terms === undefined) {
    throw new Error(`${name} has no text of its licence ${license}: add it to standardTerms`)
  }
  return terms
}

const notices = new Set([
  ...(await findBundledPackageDirectories()).map(formatNotice).sort(),
  ...Object.entries(nativeLicencePaths).map(([name, path]) =>
    formatSection(name, readRepositoryFile(path)),
  ),
])
const introduction = 'Lampfield includes the following libraries, each under its own licence.\n'
writeFileSync(process.argv[2]!, [introduction, ...notices].join('\n'))
