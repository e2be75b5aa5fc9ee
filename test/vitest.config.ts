import { join } from 'node:path'
import { defineConfig, type ViteUserConfig } from 'vitest/config'
import { BaseSequencer, type TestSpecification } from 'vitest/node'

const source = join(import.meta.dirname, '..', 'src')
/** Tests in virtual time. */
const virtual = ['test/cluster/**/*.test.ts', 'test/examples/**/*.test.ts']
/** Tests in virtual time with many servers, many keys or random histories. */
const long = [
  'test/long/**/*.test.ts',
  'test/cluster/**/{simulate,silent-servers,sites,lasting,lasting-cost,convergence,rolling-update}.test.ts',
]
/** Tests that need no more than those of `npm test`, but would make it three times as long. */
const slow = [
  'test/bench.test.ts',
  'test/asterisk/{link,mailboxes,simulate,two-names}.test.ts',
  'test/cli/{configuration,database,hooks,import,join,losses,messages}.test.ts',
  'test/cluster/**/{agreement,bulk,damage,deletions,effort,expiry,library,pairs,slow-reader}.test.ts',
  'test/control/{connections,database,where}.test.ts',
  'test/model/registers.test.ts',
  'test/promises/library.test.ts',
]
/** Tests that start other processes, or need the rights of root. */
const live = ['test/live/**/*.test.ts']
/** Tests that unpack Debian systems once, and start servers from it. */
const pbx = ['test/pbx/**/*.test.ts']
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
      Number(!moduleId.includes('/test/long/'))
    return (await super.sort(files)).sort((a, b) => rankOf(a) - rankOf(b))
  }
}

const config: ViteUserConfig = defineConfig({
  // Examples name the package as its users do, and are tested with the sources.
  resolve: {
    alias: { 'lampfield/testing': join(source, 'testing.ts'), lampfield: join(source, 'index.ts') },
  },
  test: {
    setupFiles: [join(import.meta.dirname, 'repeat.ts')],
    testTimeout: 300_000,
    hookTimeout: 300_000,
    expect: { poll: { timeout: 60_000 } },
    maxWorkers: 2,
    sequence: { sequencer: LargestFirst },
    projects: [
      { extends: true, test: { name: 'virtual', include: virtual, exclude: [...long, ...slow] } },
      // In CI they get only the processor time that real servers leave.
      {
        extends: true,
        test: { name: 'long', include: long, testTimeout: 1_500_000, execArgv: largeHeap },
      },
      {
        extends: true,
        test: {
          name: 'local',
          include: ['test/**/*.test.ts'],
          exclude: [...virtual, ...long, ...slow, ...live, ...pbx],
        },
      },
      { extends: true, test: { name: 'slow', include: slow } },
      // Real processes share two small cores, so one file runs after the other.
      {
        extends: true,
        test: { name: 'live', include: live, sequence: { groupOrder: 1 }, fileParallelism: false },
      },
      {
        extends: true,
        test: {
          name: 'asterisk',
          include: pbx,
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
