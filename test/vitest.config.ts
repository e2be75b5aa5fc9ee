import { join } from 'node:path'
import { defineConfig, type ViteUserConfig } from 'vitest/config'
import { BaseSequencer, type TestSpecification } from 'vitest/node'

const source = join(import.meta.dirname, '..', 'src')

// The path of a file decides its tier. All other files are quick, and `npm test` runs them.
const slow = ['test/**/*.slow.test.ts']
const long = ['test/**/*.long.test.ts']
const e2e = ['test/e2e/**/*.test.ts']
const debian = ['test/e2e/{asterisk,packages}/**/*.test.ts']

/** Large clusters spend less time in garbage collection if the heap need not grow first. */
const largeHeap = [
  '--min-semi-space-size=128',
  '--max-semi-space-size=128',
  '--initial-old-space-size=1536',
  '--single-threaded-gc',
]

/**
 * The largest clusters begin first. Otherwise they would run last and alone, with one core idle.
 */
class LargestFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const rankOf = ({ moduleId }: TestSpecification): number =>
      Number(!moduleId.includes('/large-clusters.'))
    return (await super.sort(files)).sort((a, b) => rankOf(a) - rankOf(b))
  }
}

const config: ViteUserConfig = defineConfig({
  // Examples name the package as its users do, and are tested with the sources.
  resolve: {
    alias: { 'lampfield/testing': join(source, 'testing.ts'), lampfield: join(source, 'index.ts') },
  },
  test: {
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
      exclude: ['src/web-ui', 'src/packaging'],
      reportsDirectory: '.coverage',
      reporter: ['text-summary', 'html', 'json'],
      reportOnFailure: true,
    },
    sequence: { sequencer: LargestFirst },
    projects: [
      {
        extends: true,
        test: {
          name: 'quick',
          include: ['test/**/*.test.ts'],
          exclude: [...slow, ...long, ...e2e],
          // To load libp2p takes longer than most of these files, so they share their modules.
          isolate: false,
        },
      },
      { extends: true, test: { name: 'slow', include: slow } },
      // In CI they get only the CPU time that real servers leave.
      {
        extends: true,
        test: { name: 'long', include: long, testTimeout: 4_500_000, execArgv: largeHeap },
      },
      // Real processes share two small cores, so one file runs after the other.
      {
        extends: true,
        test: {
          name: 'live',
          include: e2e,
          exclude: debian,
          sequence: { groupOrder: 1 },
          fileParallelism: false,
        },
      },
      {
        extends: true,
        test: {
          name: 'asterisk',
          include: debian,
          sequence: { groupOrder: 2 },
          fileParallelism: false,
          hookTimeout: 1_200_000,
        },
      },
    ],
  },
})
// oxlint-disable-next-line import/no-default-export -- Vitest reads its configuration from the default export.
export default config
