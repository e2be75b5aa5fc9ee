/**
 * Checks Asterisk after `lampfield asterisk setup` has reloaded its configuration. The earlier
 * endpoints and the administrator's transports must still exist, and the required modules and the
 * node's endpoint must be loaded.
 */
import { sectionsOfType } from '../inspect/asterisk-conf.ts'
import type { LogTail } from '../inspect/logs.ts'
import {
  hasEndpoint,
  inspectAsterisk,
  isTruncated,
  listedNameOf,
} from '../inspect/running-asterisk.ts'
import { isGeneratedTransport } from '../plan/addresses.ts'
import type { SetupPlan } from '../plan/plan.ts'

/** Maximum number of missing objects named in one message. */
const maxNamesShown = 5

/**
 * Returns a message if Asterisk lacks an expected module, endpoint or transport after it has
 * reloaded the configuration that the setup wrote.
 */
export async function verifyLoaded(plan: SetupPlan): Promise<string[]> {
  const { pbx, settings, modulesToLoad } = plan
  const before = pbx.running
  const after = await inspectAsterisk()

  const failedModule = modulesToLoad.find((module) => !after.modules.has(module))
  if (failedModule !== undefined) return [`Asterisk cannot load ${failedModule}.`]

  const endpoints = await findMissingEndpoints(plan, new Set(after.endpoints))
  const transports = before.transports
    .filter((transport) => !isGeneratedTransport(transport, settings))
    .filter((transport) => !after.transports.some(({ name }) => name === transport.name))

  const missing = [
    ...endpoints.map((name) => `the endpoint ${name}`),
    ...transports.map(({ name }) => `the transport ${name}`),
  ]
  if (missing.length === 0) return []
  return [`After the reload, Asterisk does not have ${missing.slice(0, maxNamesShown).join(', ')}.`]
}

async function findMissingEndpoints(
  { pbx, settings }: SetupPlan,
  listedNames: ReadonlySet<string>,
): Promise<string[]> {
  const sections = sectionsOfType(pbx.readConf('pjsip.conf'), 'endpoint')
  const fullNames = new Map(sections.map(({ name }) => [listedNameOf(name), name]))

  const missing: string[] = []
  for (const name of new Set([...pbx.running.endpoints, listedNameOf(settings.name)])) {
    if (listedNames.has(name) || (await hasEndpoint(fullNames.get(name) ?? name))) continue
    missing.push(name)
    if (missing.length === maxNamesShown) break
  }
  return missing
}

/**
 * Searches Asterisk's log for endpoints whose section failed to load. A reload retains the old
 * version of such an endpoint, so only the log reveals that it would be gone after a restart.
 */
export function verifyEndpointSections({ pbx }: SetupPlan, logTail: LogTail): string[] {
  const logLineOf = (name: string): string =>
    `object of type 'endpoint' with id '${name}${isTruncated(name) ? '' : "' from"}`
  const retainedExcerpts = logTail.findExcerpts(pbx.running.endpoints.map(logLineOf))
  if (retainedExcerpts.length === 0) return []

  return [
    'An endpoint would be gone after a restart of Asterisk: correct its section.',
    ...retainedExcerpts,
    ...logTail.findExcerpts(['at line']),
  ]
}
