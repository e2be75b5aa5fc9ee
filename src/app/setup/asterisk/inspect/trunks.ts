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
 * Returns the endpoints to which Asterisk registers, and those that it recognises or calls at a fixed
 * address. A phone can have such an address too, and must not be returned, because its lamp would
 * then miss its calls on other servers.
 */
function findPjsipTrunks(pbx: Pbx): string[] {
  const conf = pbx.readConf('pjsip.conf')
  const endpoints = new Map(sectionsOfType(conf, 'endpoint').map((each) => [each.name, each]))
  const registrars = sectionsOfType(conf, 'registration')
    .map((section) => findVariable(section, 'endpoint')?.value ?? section.name)
    .filter((name) => endpoints.has(name))

  const aors = new Map(sectionsOfType(conf, 'aor').map((each) => [each.name, each]))
  const aorsOf = (name: string): Section[] => {
    const endpoint = endpoints.get(name)
    const names = endpoint && findVariable(endpoint, 'aors')?.value.split(',')
    return names?.flatMap((aor) => aors.get(aor.trim()) ?? []) ?? []
  }
  const sectionsOf = (name: string): Section[] => [endpoints.get(name) ?? [], aorsOf(name)].flat()
  const identified = pbx.running.identifySections
    .filter(({ matches }) => matches.length > 0)
    .map(({ endpoint }) => endpoint)
  const dialled = [...endpoints.keys()].filter(
    (name) => aorsOf(name).some(hasServerContact) && !sectionsOf(name).some(hasPhoneOption),
  )
  const fixed = [...identified, ...dialled]
    .filter((name) => !isExtensionNumber(name) && !aorsOf(name).some(isDynamic))
    .filter((name) => !sectionsOf(name).some(hasMailbox))

  return [...registrars, ...fixed]
}

const isDynamic = (aor: Section): boolean =>
  Number(findVariable(aor, 'max_contacts')?.value) > 0 && findVariable(aor, 'contact') === undefined

/** The contact of a phone names its user, as in `sip:desk@10.0.0.9`. */
const hasServerContact = (aor: Section): boolean =>
  /^[^@]+$/.test(findVariable(aor, 'contact')?.value ?? '')

const hasAnyOf = (section: Section, options: readonly string[]): boolean =>
  options.some((name) => Boolean(findVariable(section, name)?.value))

/** A trunk that Asterisk recognises by its address can have these options too. */
const hasPhoneOption = (section: Section): boolean => hasAnyOf(section, ['auth', 'callerid'])

/** The option is `mailboxes` in PJSIP, and `mailbox` in chan_sip and IAX2. */
const hasMailbox = (section: Section): boolean => hasAnyOf(section, ['mailboxes', 'mailbox'])

/** Returns the peers of chan_sip or IAX2 that have a fixed address. */
function findFixedPeers(pbx: Pbx, module: string, file: string): string[] {
  if (!pbx.running.modules.has(module)) return []

  const hasFixedHost = (section: Section): boolean =>
    (findVariable(section, 'host')?.value.toLowerCase() ?? 'dynamic') !== 'dynamic'
  const conf = pbx.readConf(file)
  return [...sectionsOfType(conf, 'peer'), ...sectionsOfType(conf, 'friend')]
    .filter((section) => hasFixedHost(section) && !isExtensionNumber(section.name))
    .filter((section) => !hasMailbox(section))
    .map(({ name }) => name)
}

const isExtensionNumber = (name: string): boolean => /^\d*$/.test(name)
