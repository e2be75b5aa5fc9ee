#!/usr/bin/env node
/**
 * The `lampfield` executable of the npm package. It checks the version of Node.js before it loads
 * the bundle of `main.ts`, on which an old Node.js would fail with a stack trace.
 */
var exitBecauseNeeded = require('./check-node.cjs')

// Node.js 21 and 22.0 to 22.2 can build and run the library, but the commands need this function.
// Name 22.12, from which everything works.
if (!process.getBuiltinModule) exitBecauseNeeded('22.12')

// An old Node.js rejects a whole file that contains `import()`, so that call has a file of its own.
require('./run-bundle.cjs')
