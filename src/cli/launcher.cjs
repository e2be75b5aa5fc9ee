#!/usr/bin/env node
/**
 * The `lampfield` executable of the npm package. It checks the version of Node.js before it loads
 * the bundle of `main.ts`, on which an old Node.js would fail with a stack trace.
 */
require('./check-node.cjs')

// Make the bundle the running script. A systemd unit then names a path that every release has, and
// keeps working after a downgrade.
process.argv[1] = require('node:path').join(__dirname, '../../dist/cli/main.js')

// A command that runs out of work without a result must not report success. Node.js uses the same
// exit code if the bundle is run directly.
function exitUnfinished() {
  process.exit(13)
}
process.on('beforeExit', exitUnfinished)

// An old Node.js rejects a whole file that contains `import()`, so compile that call only now.
// oxlint-disable-next-line typescript/no-implied-eval
var importModule = new Function('url', 'return import(url)')

importModule(require('node:url').pathToFileURL(process.argv[1]).href).then(function () {
  process.off('beforeExit', exitUnfinished)
})
