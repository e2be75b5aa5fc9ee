/** Bundles the web UI into `dist/web-ui`, or into the directory that the argument names. */
import { build } from 'esbuild'

const sources = ['main.tsx', 'main.css', 'index.html', 'icon.svg']

await build({
  entryPoints: sources.map((name) => `src/app/web-ui/${name}`),
  bundle: true,
  minify: true,
  loader: { '.html': 'copy', '.svg': 'copy' },
  outdir: process.argv[2] ?? 'dist/web-ui',
  logLevel: 'warning',
})
