#!/usr/bin/env node
/**
 * The `lampfield` executable of the npm package. It checks the version of Node.js before it loads
 * the bundle of `main.ts`, on which an old Node.js would fail with a stack trace.
 */
require('./check-node.cjs')

var bundleUrl = new URL('../../dist/cli/main.js', require('node:url').pathToFileURL(__filename))

// An old Node.js rejects a whole file that contains `import()`, so compile that call only now.
// oxlint-disable-next-line typescript/no-implied-eval
new Function('url', 'return import(url)')(bundleUrl.href)
