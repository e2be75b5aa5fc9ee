import { join } from 'node:path'
import { defineConfig, type ViteUserConfig } from 'vitest/config'
import { BaseSequencer, type TestSpecification } from 'vitest/node'
import { largeHeap } from './support/large-heap.ts'

const source = join(import.meta.dirname, '..', 'src')

// A test file's path determines its tier. Files that match none of these patterns are in the quick
// tier, which `npm test` runs.
const slow = ['test/**/*.slow.test.ts']
const long = ['test/**/*.long.test.ts']
const e2e = ['test/e2e/**/*.test.ts']
const debian = ['test/e2e/{asterisk,packages}/**/*.test.ts']

/**
 * Starts the tests of the largest clusters first. Otherwise they would run last and alone, leaving
 * one core idle.
 */
class LargestFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const rankOf = ({ moduleId }: TestSpecification): number =>
      Number(!moduleId.includes('/large-clusters.'))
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
          // Share modules between test files, because loading libp2p takes longer than running most
          // of these files.
          isolate: false,
        },
      },
      { extends: true, test: { name: 'slow', include: slow } },
      // The long tier has a very generous timeout, because in CI it gets only the CPU time that the
      // tests with real servers leave over.
      {
        extends: true,
        test: { name: 'long', include: long, testTimeout: 4_500_000, execArgv: largeHeap },
      },
      // Run one file at a time, because these tests start real processes that compete for two small
      // cores.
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
