/**
 * Exits with an explanation if Node.js is older than `engines` in package.json allows. The launcher,
 * `main.ts`, `npm run build` and `npm test` run this file first. It is written in ES5, so that any
 * Node.js can parse it.
 */
var needed = require('../../../package.json').engines.node.replace('>=', '')
var found = process.versions.node

if (parseInt(found, 10) < Number(needed)) {
  var problem = 'Node.js ' + needed + ' or later is needed, but this is ' + found
  // Systemd sets this variable. A unit keeps the path of the Node.js with which it was written.
  var remedy = process.env.INVOCATION_ID
    ? 'upgrade Node.js, and write the unit again with "lampfield systemd"'
    : 'upgrade Node.js, or run "npm run deb" in a checkout to build a Debian package that includes it'
  process.stderr.write('lampfield: ' + problem + ': ' + remedy + '\n')
  // The systemd unit does not restart the daemon after this exit code.
  process.exit(2)
}
