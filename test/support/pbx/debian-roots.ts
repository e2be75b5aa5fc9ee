/** Unpacks the root file systems of Debian releases into the cache that all checkouts share. */
import { execFile } from 'node:child_process'
import { existsSync, mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { sharedCacheDirectory } from '../cache.ts'

/**
 * Runs the command after `$1` unless the root `$1` exists, and renames its result `$1.part`. The
 * caller holds a lock, so a `$1.part` that is already there comes from a run that was killed.
 */
const unpackScript = `root=$1; shift
[ ! -e "$root" ] || exit 0
clean() { rm -rf --one-file-system "$root.part"; }
trap clean EXIT; trap 'exit 1' HUP INT TERM
clean; "$@"; mv "$root.part" "$root"`

const cacheDirectory = sharedCacheDirectory(join(import.meta.dirname, '../../..'))

/** A booted system has no route to a mirror, so it comes with the dependencies of our package. */
const basePackages = ['adduser', 'libatomic1', 'systemd']
const rootOf = (suite: string, packages: readonly string[]): string =>
  join(cacheDirectory, [suite, ...basePackages, ...packages].join('+'))

/**
 * Returns the path of a Debian root file system with systemd and the given packages, and creates it
 * on first use. All tests share the directory, so they must not modify it. Without a `mirror`, the
 * packages come from Debian's default mirrors.
 */
export async function debianRoot(
  suite: string,
  packages: readonly string[] = [],
  mirror = '',
): Promise<string> {
  const root = rootOf(suite, packages)
  if (existsSync(root)) return root

  mkdirSync(cacheDirectory, { recursive: true })
  process.stderr.write(`unpacking Debian ${suite} into ${root}, once\n`)
  const command = [
    'mmdebstrap',
    '--variant=minbase',
    `--include=${[...basePackages, ...packages].join()}`,
    '--dpkgopt=force-unsafe-io',
    // Leave out the security updates. Their index expires soon after a release's support ends, and
    // apt then refuses to install anything.
    '--setup-hook=sed -i /-security/d "$1"/etc/apt/sources.list',
    ...['locale', 'man'].map((name) => `--dpkgopt=path-exclude=/usr/share/${name}/*`),
    suite,
    `${root}.part`,
    ...(mirror === '' ? [] : [mirror]),
  ]
  const script = ['sh', '-ec', unpackScript, 'sh', root, ...command]
  await promisify(execFile)('flock', [cacheDirectory, ...script])
  return root
}

/** The system on which a user builds the package: Debian 12 with its own Node.js and npm. */
export const debianWithBuildTools = (): Promise<string> =>
  debianRoot('bookworm', ['git', 'nodejs', 'npm'])

/** The Debian release whose Asterisk the tests run, unless a test needs a particular one. */
export const asteriskSuite: string = process.env['ASTERISK_SUITE'] ?? 'bullseye'

const pbxPackages = ['asterisk', 'iproute2']

/**
 * Like `debianRoot`, with Asterisk. `ASTERISK_MIRROR` applies only to this system, because an
 * archive of old Debian releases lacks the current ones.
 */
export async function debianWithAsterisk(suite: string): Promise<string> {
  const mirror = process.env['ASTERISK_MIRROR'] ?? ''
  try {
    return await debianRoot(suite, pbxPackages, mirror)
  } catch (cause) {
    throw new Error(
      `Debian ${suite} with Asterisk cannot be unpacked from ${mirror || 'the default mirror'}: ` +
        'set ASTERISK_MIRROR to the URL of a mirror that has this release',
      { cause },
    )
  }
}

/** Returns whether a root file system with Asterisk is available without a download. */
export const hasAsterisk = (suite: string): boolean =>
  existsSync(process.env['ASTERISK_ROOT'] ?? rootOf(suite, pbxPackages))
