/** Whether Asterisk has, after the reload, all that it had before and all that the plan adds. */
import { sectionsOfType } from '../inspect/asterisk-conf.ts'
import type { LogTail } from '../inspect/logs.ts'
import {
  hasEndpoint,
  inspectAsterisk,
  isTruncated,
  listedName,
} from '../inspect/running-asterisk.ts'
import { isOwnTransport } from '../plan/addresses.ts'
import type { Plan } from '../plan/plan.ts'

/** A message names at most this many objects. */
const namesMax = 5

/** Returns the problems. */
export async function verifyLoaded(plan: Plan): Promise<string[]> {
  const { pbx, settings, modules } = plan
  const before = pbx.running
  const after = await inspectAsterisk()

  const failed = modules.find((module) => !after.modules.has(module))
  if (failed !== undefined) return [`Asterisk cannot load ${failed}.`]

  const endpoints = await findMissingEndpoints(plan, new Set(after.endpoints))
  const transports = before.transports
    .filter((transport) => !isOwnTransport(transport, settings))
    .filter((transport) => !after.transports.some(({ name }) => name === transport.name))

  const missing = [
    ...endpoints.map((name) => `the endpoint ${name}`),
    ...transports.map(({ name }) => `the transport ${name}`),
  ]
  if (missing.length === 0) return []
  return [`After the reload, Asterisk does not have ${missing.slice(0, namesMax).join(', ')}.`]
}

async function findMissingEndpoints(
  { pbx, settings }: Plan,
  listed: ReadonlySet<string>,
): Promise<string[]> {
  const sections = sectionsOfType(pbx.readConf('pjsip.conf'), 'endpoint')
  const fullNames = new Map(sections.map(({ name }) => [listedName(name), name]))

  const missing: string[] = []
  for (const name of new Set([...pbx.running.endpoints, listedName(settings.name)])) {
    if (listed.has(name) || (await hasEndpoint(fullNames.get(name) ?? name))) continue
    missing.push(name)
    if (missing.length === namesMax) break
  }
  return missing
}

/** A reload retains an endpoint whose section has an error, and only the log says so. */
export function verifyEndpointSections({ pbx }: Plan, log: LogTail): string[] {
  const logLineOf = (name: string): string =>
    `object of type 'endpoint' with id '${name}${isTruncated(name) ? '' : "' from"}`
  const retained = log.quote(pbx.running.endpoints.map(logLineOf))
  if (retained.length === 0) return []

  return [
    'An endpoint would be gone after a restart of Asterisk: correct its section.',
    ...retained,
    ...log.quote(['at line']),
  ]
}
