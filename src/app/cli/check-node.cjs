/**
 * Exits with an explanation if Node.js is older than `engines` in package.json allows. The launcher
 * and `npm run build` run this file first. It is written in ES5, so that any Node.js can parse it.
 */
var needed = require('../../../package.json').engines.node.replace('>=', '')
var found = process.versions.node

function differenceAt(index) {
  return Number(found.split('.')[index]) - Number(needed.split('.')[index])
}

function exitBecauseNeeded(version) {
  var problem = 'Node.js ' + version + ' or later is needed, but this is ' + found
  var remedy =
    'upgrade Node.js, or run "npm run deb" in a checkout to build a Debian package that includes it'
  process.stderr.write('lampfield: ' + problem + ': ' + remedy + '\n')
  // The systemd unit does not restart the daemon after this exit code.
  process.exit(2)
}

if ((differenceAt(0) || differenceAt(1)) < 0) exitBecauseNeeded(needed)

module.exports = exitBecauseNeeded
