/**
 * How the `lampfield` command is bundled, for the packages and for the tests. V8 holds the source
 * of every loaded chunk in memory, so a smaller bundle makes a smaller daemon.
 */
import type { BuildOptions, Plugin } from 'esbuild'

/**
 * Modules that Fastify and its plugins import for features that the daemon does not use: HTTP/2,
 * the OpenAPI description as YAML, injected test requests and schema-based serialisation.
 */
const unusedModules = /^(node:http2|yaml|light-my-request|@fastify\/fast-json-stringify-compiler)$/

/** Replaces each unused module with one that throws as soon as it is used after all. */
const omitUnusedModules: Plugin = {
  name: 'omit-unused-modules',
  setup(build) {
    const namespace = 'omitted'
    build.onResolve({ filter: unusedModules }, ({ path, importer }) =>
      /node_modules.@?fastify\b/.test(importer) ? { path, namespace } : undefined,
    )
    build.onLoad({ filter: /./, namespace }, ({ path }) => ({
      contents: `function fail() { throw new Error('the bundle omits the module ${path}') }
        module.exports = new Proxy(fail, { get: fail })`,
    }))
  },
}

/** Returns the options for esbuild. `interpreter` is the command that runs Node.js. */
export function programBuildOptions(interpreter = '/usr/bin/env node'): BuildOptions {
  return {
    bundle: true,
    // Each command loads only the chunks that it needs.
    splitting: true,
    platform: 'node',
    format: 'esm',
    target: 'node26',
    external: ['classic-level'],
    banner: {
      js: `#!${interpreter}\nimport { createRequire } from 'node:module'; const require = createRequire(import.meta.url);`,
    },
    plugins: [omitUnusedModules],
    // Remove all comments, because one character outside Latin-1 makes V8 use two bytes for every
    // character of a chunk. `notices.ts` collects the licences.
    minifyWhitespace: true,
    legalComments: 'none',
    // Names are not minified and lines are short, so that a stack trace leads to the statement.
    lineLimit: 100,
    logLevel: 'warning',
  }
}
