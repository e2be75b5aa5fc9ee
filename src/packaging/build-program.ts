/** Bundles the `lampfield` command. `npm run build` runs this file. */
import { chmodSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { build } from 'esbuild'
import { programBuildOptions } from './bundle.ts'

const { interpreter, ...options } = parseArgs({
  options: {
    outdir: { type: 'string', default: 'dist/cli' },
    sourcemap: { type: 'boolean' },
    interpreter: { type: 'string' },
  },
}).values

await build({
  ...programBuildOptions(interpreter),
  ...options,
  entryPoints: ['src/app/cli/main.ts'],
})
chmodSync(join(options.outdir, 'main.js'), 0o755)
