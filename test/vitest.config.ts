import { join } from 'node:path'
import { defineConfig, type ViteUserConfig } from 'vitest/config'
import { BaseSequencer, type TestSpecification } from 'vitest/node'
import { largeHeap } from './support/large-heap.ts'
import { isFullLevel } from './support/level.ts'
import { assertPlatformIsSupported } from './support/platform.ts'

assertPlatformIsSupported()

const source = join(import.meta.dirname, '..', 'src')

// The end of a file's name selects its tier. All other files are quick, and `npm test` runs them.
const slow = '{test,bench/tests}/**/*.slow.test.ts'
const system = '{test,bench/tests}/**/*.system.test.ts'

/** The files that only the full level runs. See `support/level.ts`. */
const fullLevelOnly = isFullLevel
  ? []
  : [
      'test/engine/membership/large-clusters.slow.test.ts',
      'test/examples/at-size.slow.test.ts',
      'bench/tests/bench.system.test.ts',
      'test/pbx/asterisk/{dialplan,freepbx,migration,repetitions,returning-servers,sites,spares}.system.test.ts',
      'test/packaging/{build,containers,generated-key,mirror,upgrade}.system.test.ts',
      'test/app/daemon/age.system.test.ts',
      'test/app/web-ui/{large-office,stream-limit}.system.test.ts',
      'test/compat/public-interface.system.test.ts',
    ]

/**
 * The slow files that compute for long in virtual time. They run after the other slow files, each
 * in a process of its own with a low priority.
 */
const longSimulations = [
  'test/simulation/{engine,everyday}.slow.test.ts',
  'test/engine/runtime/rolling-update.slow.test.ts',
  'test/engine/membership/{convergence,large-clusters,silent-servers,sites}.slow.test.ts',
  'test/engine/replication/{lasting,lasting-cost}.slow.test.ts',
]

/**
 * The files that start first within their tier. Long files lead, because one of them could otherwise
 * run last and alone. The system tests on Debian precede all other system tests, which suffer more
 * from a busy CPU: `.ci/run` runs the slow tier at the same time, and that ends at a low priority.
 */
const firstFiles = [
  /large-clusters\.slow/,
  /engine\.slow/,
  /bench\.slow/,
  /answers\.slow/,
  /test\/packaging\/build\.system/,
  /test\/packaging\/upgrade\.system/,
  /test\/packaging\/debian\.system/,
  /test\/pbx\/asterisk\/setup\.system/,
  /test\/pbx\/asterisk\/freepbx\.system/,
  /test\/packaging\/.*\.system/,
  /test\/pbx\/.*\.system/,
  /wan-links\.system/,
  /rolling-upgrade\.system/,
  /(readme|asterisk-setup|examples|workers|faults|contract)\.system/,
  /(demo|servers|cloud|failover|identity|isolated-server)\.system/,
]

class Sequencer extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const rankOf = ({ moduleId }: TestSpecification): number => {
      const index = firstFiles.findIndex((pattern) => pattern.test(moduleId))
      return index === -1 ? firstFiles.length : index
    }
    return (await super.sort(files)).sort((a, b) => rankOf(a) - rankOf(b))
  }
}

const config: ViteUserConfig = defineConfig({
  // Resolve `lampfield` to the sources, so that the examples can import the package by name, as
  // users do.
  resolve: {
    alias: { 'lampfield/testing': join(source, 'testing.ts'), lampfield: join(source, 'index.ts') },
  },
  test: {
    globalSetup: [join(import.meta.dirname, 'support/home.ts')],
    setupFiles: [
      join(import.meta.dirname, 'support/repeat-command.ts'),
      join(import.meta.dirname, 'support/hung-processes.ts'),
    ],
    testTimeout: 300_000,
    hookTimeout: 300_000,
    expect: { poll: { timeout: 60_000 } },
    maxWorkers: 2,
    coverage: {
      include: ['src/**/*.ts'],
      exclude: ['src/app/web-ui', 'src/packaging'],
      reportsDirectory: '.coverage',
      reporter: ['text-summary', 'html', 'json'],
      reportOnFailure: true,
    },
    sequence: { sequencer: Sequencer },
    projects: [
      {
        extends: true,
        test: {
          name: 'quick',
          include: ['{test,bench/tests}/**/*.test.ts'],
          exclude: [slow, system],
          // Share modules between test files, because loading libp2p takes longer than running most
          // of these files. The slow tier does the same.
          isolate: false,
          // The concurrent tests of the bridge mostly wait.
          maxConcurrency: 12,
          globalSetup: join(import.meta.dirname, 'support/stray-output.ts'),
          // Let `console` write to the output that this setup checks.
          disableConsoleIntercept: true,
        },
      },
      {
        extends: true,
        test: {
          name: 'slow',
          include: [slow],
          exclude: [...longSimulations, ...fullLevelOnly],
          execArgv: largeHeap,
          isolate: false,
        },
      },
      {
        extends: true,
        test: {
          name: 'slow-simulations',
          include: longSimulations,
          exclude: fullLevelOnly,
          setupFiles: [join(import.meta.dirname, 'support/low-priority.ts')],
          sequence: { groupOrder: 1 },
          // On a busy machine, the low priority leaves these files very little CPU time.
          testTimeout: 4_500_000,
          execArgv: largeHeap,
        },
      },
      // These files run side by side like all others, so a test must bring its own namespaces, ports
      // and directories.
      {
        extends: true,
        test: {
          name: 'system',
          include: [system],
          exclude: fullLevelOnly,
          globalSetup: [
            join(import.meta.dirname, 'support/build-web-ui.ts'),
            join(import.meta.dirname, 'support/unpack-systems.ts'),
          ],
          sequence: { groupOrder: 2 },
          hookTimeout: 1_200_000,
          // The gate's small tests mostly wait. At their full size, three would starve each other.
          maxWorkers: isFullLevel ? 2 : 3,
          // Many polls run a command, and would otherwise keep a core busy.
          expect: { poll: { interval: 150 } },
        },
      },
    ],
  },
})
// oxlint-disable-next-line import/no-default-export -- Vitest reads its configuration from the default export.
export default config
