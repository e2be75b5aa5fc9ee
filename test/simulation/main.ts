/**
 * Implements `npm run simulate`. The first argument may name a simulation, and the default is the
 * random histories of the engine. Each simulation parses the remaining arguments itself.
 */
const simulations = new Map<string | undefined, () => Promise<unknown>>([
  ['bridge', () => import('./simulate-bridge.ts')],
  ['everyday', () => import('./everyday/main.ts')],
  ['mutants', () => import('./mutants/run.ts')],
])

const simulation = simulations.get(process.argv[2])
if (simulation === undefined) {
  await import('./simulate.ts')
} else {
  process.argv.splice(2, 1)
  await simulation()
}
