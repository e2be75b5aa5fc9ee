import { join } from 'node:path'
import { defineConfig, type ViteUserConfig } from 'vitest/config'
import { BaseSequencer, type TestSpecification } from 'vitest/node'
import { largeHeap } from './support/large-heap.ts'
import { isFullLevel } from './support/level.ts'
import { assertPlatformIsSupported } from './support/platform.ts'

assertPlatformIsSupported()

const source = join(import.meta.dirname, '..', 'src')

// A test file's path determines its tier. Files that match none of these patterns are in the quick
// tier, which `npm test` runs.
const slow = ['{test,bench/tests}/**/*.slow.test.ts']
const long = ['test/**/*.long.test.ts']
const e2e = ['test/e2e/**/*.test.ts']
const debian = ['test/e2e/{asterisk,packages}/**/*.test.ts']

/** The files that only the full level runs. See `support/level.ts`. */
const fullLevelOnly = isFullLevel
  ? []
  : [
      'test/**/large-clusters.long.test.ts',
      'test/e2e/asterisk/{dialplan,freepbx,migration,repetitions,returning-servers,sites}.test.ts',
      'test/e2e/packages/{build,containers,mirror,upgrade}.test.ts',
      'test/e2e/network/bench.test.ts',
      'test/e2e/upgrade/public-interface.test.ts',
    ]

/** Parts of the paths of the files that take longest, in descending order within each tier. */
const longestFiles = [
  'large-clusters.long',
  'engine.long',
  'packages/build',
  'packages/upgrade',
  'packages/debian',
  'asterisk/setup',
  'asterisk/freepbx.',
  'packages/',
  'wan-links',
  'rolling-upgrade',
  'bench.slow',
  'answers.slow',
]

/** Starts the longest files first. Otherwise one of them could run last and alone. */
class LongestFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const rankOf = ({ moduleId }: TestSpecification): number => {
      const index = longestFiles.findIndex((part) => moduleId.includes(part))
      return index === -1 ? longestFiles.length : index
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
    sequence: { sequencer: LongestFirst },
    projects: [
      {
        extends: true,
        test: {
          name: 'quick',
          include: ['{test,bench/tests}/**/*.test.ts'],
          exclude: [...slow, ...long, ...e2e],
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
      { extends: true, test: { name: 'slow', include: slow, isolate: false } },
      // The long tier has a very generous timeout, because in CI it gets only the CPU time that the
      // tests with real servers leave over.
      {
        extends: true,
        test: {
          name: 'long',
          include: long,
          exclude: fullLevelOnly,
          testTimeout: 4_500_000,
          execArgv: largeHeap,
        },
      },
      // The files of the last two tiers run side by side like all others, so a test must bring its
      // own namespaces, ports and directories.
      {
        extends: true,
        test: {
          name: 'live',
          include: e2e,
          exclude: [...debian, ...fullLevelOnly],
          globalSetup: join(import.meta.dirname, 'support/build-web-ui.ts'),
          sequence: { groupOrder: 1 },
        },
      },
      {
        extends: true,
        test: {
          name: 'asterisk',
          include: debian,
          exclude: fullLevelOnly,
          globalSetup: join(import.meta.dirname, 'support/build-web-ui.ts'),
          sequence: { groupOrder: 2 },
          hookTimeout: 1_200_000,
        },
      },
    ],
  },
})
// oxlint-disable-next-line import/no-default-export -- Vitest reads its configuration from the default export.
export default config
