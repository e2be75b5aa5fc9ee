/**
 * Runs the engine's tests on mutated sources. `run.ts` passes the mutation in environment
 * variables.
 */
import { join } from 'node:path'
import { defineConfig, type ViteUserConfig } from 'vitest/config'

const source = join(import.meta.dirname, '../../../src')
const { PATTERN = '$^', REPLACEMENT = '' } = process.env

const config: ViteUserConfig = defineConfig({
  resolve: {
    alias: { 'lampfield/testing': join(source, 'testing.ts'), lampfield: join(source, 'index.ts') },
  },
  plugins: [
    {
      name: 'fault',
      enforce: 'pre',
      transform: (code, path) =>
        path.startsWith(source) ? code.replace(new RegExp(PATTERN), () => REPLACEMENT) : code,
    },
  ],
  test: {
    include: ['test/engine/**/*.test.ts', 'test/simulation/invariants.test.ts'],
    exclude: ['**/*.system.test.ts'],
    globalSetup: join(import.meta.dirname, '../../support/home.ts'),
    testTimeout: 4_500_000,
    // The key of a cached module omits the mutation, so each run would get the first mutant.
    fsModuleCache: false,
  },
})

// oxlint-disable-next-line import/no-default-export -- Vitest reads its configuration from the default export.
export default config
