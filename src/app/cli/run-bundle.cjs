/** Runs the bundle of `main.ts` for the launcher, as if Node.js had been started with it. */

const checkout = require('node:path').join(__dirname, '../../..')

// Make the bundle the running script. A systemd unit then names a path that every release has, and
// keeps working after a downgrade.
process.argv[1] = require('node:path').join(checkout, 'dist/cli/main.js')

if (!require('node:fs').existsSync(process.argv[1])) {
  process.stderr.write(
    `lampfield: the program is not built: run "npm ci && npm run build" in ${checkout}\n`,
  )
  // The systemd unit does not restart the daemon after this exit code.
  process.exit(2)
}

// A command that runs out of work without a result must not report success. Node.js uses the same
// exit code if the bundle is run directly.
function exitUnfinished() {
  process.exit(13)
}
process.on('beforeExit', exitUnfinished)

void import(require('node:url').pathToFileURL(process.argv[1]).href).then(function () {
  process.off('beforeExit', exitUnfinished)
})
