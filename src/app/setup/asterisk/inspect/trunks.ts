/**
 * Finds the trunks of the local Asterisk. FreePBX lists its trunks. Plain Asterisk has no such
 * concept, so there a trunk is a peer that cannot register on another server instead.
 */
import { findVariable, sectionsOfType, variablesIn, type Section } from './asterisk-conf.ts'
import type { Pbx } from './pbx.ts'

export interface FreepbxTrunk {
  readonly driver: string
  /** The trunk's configuration section that is used for outgoing calls. */
  readonly section: Section
}

/** Returns the device names of all trunks, such as `PJSIP/provider`, in alphabetical order. */
export function findTrunkDevices(pbx: Pbx): string[] {
  const devices = pbx.isFreepbx
    ? findFreepbxTrunks(pbx).map(({ driver, section }) => `${driver}/${section.name}`)
    : [
        ...findPjsipTrunks(pbx).map((name) => `PJSIP/${name}`),
        ...findFixedPeers(pbx, 'chan_sip.so', 'sip.conf').map((name) => `SIP/${name}`),
        ...findFixedPeers(pbx, 'chan_iax2.so', 'iax.conf').map((name) => `IAX2/${name}`),
      ]
  return [...new Set(devices)].sort()
}

/**
 * Lists FreePBX's trunks from the dialplan's global variables. For example, `OUT_3` is either
 * `IAX2/paris`, or `PJSIP` with `@paris` in `OUT_3_SUFFIX`.
 */
export function findFreepbxTrunks(pbx: Pbx): FreepbxTrunk[] {
  const variables = variablesIn(pbx.readConf('extensions.conf'), 'globals')
  const globals = new Map(variables.map(({ name, value }) => [name, value]))
  const sectionsByDriver = new Map([
    ['PJSIP', sectionsOfType(pbx.readConf('pjsip.conf'), 'endpoint')],
    ['IAX2', pbx.readConf('iax.conf').sections],
    ['SIP', pbx.readConf('sip.conf').sections],
  ])

  return [...globals].flatMap(([key, value]) => {
    if (!/^out_\d+$/.test(key)) return []
    const [driver = '', peer = globals.get(`${key}_suffix`)?.slice(1)] = value.split('/')
    const section = sectionsByDriver.get(driver)?.find(({ name }) => name === peer)
    return section === undefined ? [] : [{ driver, section }]
  })
}

/**
 * Returns the endpoints to which Asterisk registers, and those that it recognises by their address.
 * A phone can be recognised by its address too, but it is named by a number or registers here.
 */
function findPjsipTrunks(pbx: Pbx): string[] {
  const conf = pbx.readConf('pjsip.conf')
  const endpoints = new Map(sectionsOfType(conf, 'endpoint').map((each) => [each.name, each]))
  const registrars = sectionsOfType(conf, 'registration')
    .map((section) => findVariable(section, 'endpoint')?.value ?? section.name)
    .filter((name) => endpoints.has(name))

  const dynamicAors = new Set(
    sectionsOfType(conf, 'aor')
      .filter((aor) => Number(findVariable(aor, 'max_contacts')?.value) > 0)
      .filter((aor) => findVariable(aor, 'contact') === undefined)
      .map(({ name }) => name),
  )
  const registersHere = (name: string): boolean => {
    const endpoint = endpoints.get(name)
    const aors = endpoint && findVariable(endpoint, 'aors')?.value.split(',')
    return aors?.some((aor) => dynamicAors.has(aor.trim())) ?? false
  }
  const identified = pbx.running.identifySections
    .filter(({ matches }) => matches.length > 0)
    .map(({ endpoint }) => endpoint)
    .filter((name) => !isExtensionNumber(name) && !registersHere(name))

  return [...registrars, ...identified]
}

/** Returns the peers of chan_sip or IAX2 that have a fixed address. */
function findFixedPeers(pbx: Pbx, module: string, file: string): string[] {
  if (!pbx.running.modules.has(module)) return []

  const hasFixedHost = (section: Section): boolean =>
    (findVariable(section, 'host')?.value.toLowerCase() ?? 'dynamic') !== 'dynamic'
  const conf = pbx.readConf(file)
  return [...sectionsOfType(conf, 'peer'), ...sectionsOfType(conf, 'friend')]
    .filter((section) => hasFixedHost(section) && !isExtensionNumber(section.name))
    .map(({ name }) => name)
}

const isExtensionNumber = (name: string): boolean => /^\d*$/.test(name)
