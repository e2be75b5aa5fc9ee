/** Runs benchmark suites that need namespaces. `bench.slow.test.ts` runs the others. */
import { spawnSync } from 'node:child_process'
import { describe, expect, test } from 'vitest'
import { atFullLevel } from '../../test/support/level.ts'
import { hasPrerequisites, makeTempDirectory } from '../../test/support/machine.ts'
import { root } from '../../test/support/manual-pages.ts'

const directory = makeTempDirectory()

/** Runs the bench in a view of this checkout below `parent`, and returns its JSON. */
function runBench(parent: string, options: string): string {
  // The builds go to private directories, because another test may be running the bench too.
  const script = `mount -t tmpfs tmpfs "$1"
  caches='.artifacts node_modules/.cache bench/node_modules/.cache'
  mkdir -p "$1/lampfield" $caches
  mount --no-canonicalize --rbind . "$1/lampfield"
  cd "$1/lampfield"
  for cache in $caches; do mount -t tmpfs tmpfs $cache; done
  npm run --silent bench -- ${options} --json --out "$2"`
  const args = ['--mount', 'sh', '-ec', script, 'sh', parent, directory]

  const { status, stdout, stderr } = spawnSync('unshare', args, {
    cwd: root,
    encoding: 'utf8',
    timeout: 290_000,
  })

  expect(status, stderr).toBe(0)
  return stdout
}

describe.runIf(hasPrerequisites('root', 'unshare', 'ip', 'mount', 'openssl'))(
  'npm run bench',
  () => {
    // WSL mounts the disks of Windows below /mnt, and many desktops mount a second disk below /run.
    test.for(['/mnt', ...atFullLevel('/run')])('works in a checkout below %s', (parent) => {
      expect(runBench(parent, '--only discovery --nodes 2')).toContain('"2 nodes":[')
    })

    test('times each failure five times, in a cluster of the given size', () => {
      const output = runBench('/mnt', "--only failures --nodes 2 --product 'Lampfield daemon'")
      const [{ title, figures }] = (
        JSON.parse(output) as {
          suites: [{ title: string; figures: Record<string, Record<string, number[]>> }]
        }
      ).suites

      expect(title).toContain('with 2 participants')
      for (const column of ['after a partition', 'silent host detected', 'after a crash']) {
        expect(figures[`${column} (ms)`]!['Lampfield daemon'], column).toHaveLength(5)
      }
    })

    test('times each fault on both builds with the fixed slowdown, and checks that once', () => {
      const { suites } = JSON.parse(
        runBench('/mnt', '--only large-clusters --nodes 3 --faults 3 --against .'),
      ) as {
        suites: [
          {
            title: string
            figures: Record<string, Record<string, number[]>>
            remarks: string[]
            leftOut: object
          },
        ]
      }
      const [{ title, figures, remarks, leftOut }] = suites

      expect(leftOut).toEqual({})
      expect(title).toContain('slowed down by a factor of 5.8')
      expect(remarks).toEqual([
        expect.stringMatching(
          /^Check of the slowdown: .* 3 real nodes [\d.]+ \([\d.]+ to [\d.]+\)/,
        ),
      ])
      expect(Object.keys(figures['processor for a change (µs)']!)).toEqual([
        '3 nodes',
        '3 nodes (.)',
      ])
      expect(figures['longest task (ms)']!['3 nodes']![0]).toBeGreaterThan(0)
      for (const column of [
        'single change',
        'burst',
        'after a partition',
        'after an outage of 6.5 s',
        'after a crash',
        'a node joins',
      ]) {
        expect(Math.min(...figures[`${column} (ms)`]!['3 nodes']!), column).toBeGreaterThan(0)
      }
      // The manual promises that a node tolerates a silence of 2 seconds.
      expect(Math.min(...figures['silent host detected (ms)']!['3 nodes']!)).toBeGreaterThan(2000)
      expect(figures['false deaths']).toEqual({ '3 nodes': [0], '3 nodes (.)': [0] })
    })
  },
)
