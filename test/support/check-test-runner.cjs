/**
 * Runs before `npm test`, and exits with one line if this Node.js cannot run the tests. On Node.js 21
 * and 22.0 to 22.11, `npm ci` leaves out the native module that Vite needs. Vite does load there if a
 * later Node.js has installed it, so try it instead of judging by the version alone.
 */
require('../../src/app/cli/check-node.cjs')

var found = process.versions.node
var isUnsupportedByVite = /^(21|22\.(\d|1[01]))\./.test(found)

function canLoadVite() {
  var args = ['--input-type=module', '--eval', 'import "vite"']
  return require('node:child_process').spawnSync(process.execPath, args).status === 0
}

if (isUnsupportedByVite && !(process.getBuiltinModule && canLoadVite())) {
  var problem = 'Node.js 22.12 or later is needed for the tests, but this is ' + found
  process.stderr.write('lampfield: ' + problem + ': upgrade Node.js, and run "npm ci" again\n')
  process.exit(2)
}
