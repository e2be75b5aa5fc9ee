/**
 * Implements `npm test`. Leading arguments that name a tier select it, as in `npm test -- slow hooks`,
 * and the default is the quick tier. All other arguments go to Vitest.
 */
const tiers = new Set(['quick', 'slow', 'system'])

const args = process.argv.splice(2)
const projects = []
// The wildcard selects all of the tier's projects in vitest.config.ts.
while (tiers.has(args[0])) projects.push(`--project=${args.shift()}*`)

const hasSelection = [...projects, ...args].some((arg) => arg.startsWith('--project'))
if (!hasSelection) projects.push('--project=quick')

process.argv.push('run', '--config=test/vitest.config.ts', ...projects, ...args)
await import('../node_modules/vitest/vitest.mjs')
