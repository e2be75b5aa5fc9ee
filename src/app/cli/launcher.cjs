#!/usr/bin/env node
/**
 * The `lampfield` executable of the npm package. It checks the version of Node.js before it loads
 * the bundle of `main.ts`, on which an old Node.js would fail with a stack trace.
 */
require('./check-node.cjs')

// An old Node.js rejects a whole file that contains `import()`, so that call has a file of its own.
require('./run-bundle.cjs')
