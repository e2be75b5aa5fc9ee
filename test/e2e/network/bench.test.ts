/** Runs a benchmark suite that needs namespaces. `unit/bench.slow.test.ts` runs those that do not. */
import { spawnSync } from 'node:child_process'
import { describe, expect, test } from 'vitest'
import { atFullLevel } from '../../support/level.ts'
import { hasPrerequisites, makeTempDirectory } from '../../support/machine.ts'
import { root } from '../../support/manual-pages.ts'

const directory = makeTempDirectory()

describe.runIf(hasPrerequisites('root', 'unshare', 'ip', 'mount', 'openssl'))(
  'npm run bench',
  () => {
    // WSL mounts the disks of Windows below /mnt, and many desktops mount a second disk below /run.
    test.for(['/mnt', ...atFullLevel('/run')])('works in a checkout below %s', (parent) => {
      // The builds go to private directories, because another test may be running the bench too.
      const script = `mount -t tmpfs tmpfs "$1"
      caches='.artifacts node_modules/.cache bench/node_modules/.cache'
      mkdir -p "$1/lampfield" $caches
      mount --no-canonicalize --rbind . "$1/lampfield"
      cd "$1/lampfield"
      for cache in $caches; do mount -t tmpfs tmpfs $cache; done
      npm run --silent bench -- --only discovery --nodes 2 --json --out "$2"`
      const args = ['--mount', 'sh', '-ec', script, 'sh', parent, directory]

      const { status, stdout, stderr } = spawnSync('unshare', args, {
        cwd: root,
        encoding: 'utf8',
        timeout: 290_000,
      })

      expect(status, stderr).toBe(0)
      expect(stdout).toContain('"2 nodes":[')
    })
  },
)
