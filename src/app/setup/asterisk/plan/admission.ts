/**
 * The part of `lampfield asterisk setup` that gets the node's SIP requests admitted by Asterisk. A
 * request must pass the access control lists (ACLs) and be matched to the node's endpoint. This
 * module plans edits to the ACLs and `identify` sections that prevent this, and reports those that
 * it cannot edit.
 */
import { isIPv4 } from 'node:net'
import type { Address, AsteriskSettings } from '../../../../pbx/bridge/settings.ts'
import {
  formatLocation,
  sectionsOfType,
  findVariable,
  type Section,
  type Variable,
} from '../inspect/asterisk-conf.ts'
import type { IdentifySection } from '../inspect/running-asterisk.ts'
import type { ConfigEditor } from './config-editor.ts'

/**
 * Plans the edits that let the node's requests pass Asterisk's ACLs and be matched to the node's
 * endpoint.
 */
export function planAdmission(editor: ConfigEditor, settings: AsteriskSettings): void {
  planAccessLists(editor, settings.sipListen)
  planIdentifyExclusions(editor, settings)
}

/**
 * Adds a `permit` line to every ACL that denies the node. A request must pass each `type=acl`
 * section of pjsip.conf, and each list in acl.conf that those sections refer to.
 */
function planAccessLists(editor: ConfigEditor, nodeAddress: Address): void {
  const { pbx, findings } = editor
  const permitLine = `permit=${nodeAddress.host}`
  const globalAcls = sectionsOfType(pbx.readConf('pjsip.conf'), 'acl')
  const names = aclVariables(globalAcls).flatMap(({ value }) => splitList(value))
  const namedAcls = pbx.readConf('acl.conf').sections.filter(({ name }) => names.includes(name))
  const acls = [...globalAcls, ...namedAcls]

  for (const { value, location } of aclVariables(pbx.readConf('sorcery.conf').sections)) {
    if (value.startsWith('config,pjsip.conf')) continue
    findings.possibleCauses.push(
      `Asterisk reads ACLs from ${value} (${formatLocation(location)}): ` +
        `end each of them with "${permitLine}".`,
    )
  }
  for (const name of names) {
    if (acls.some((list) => list.name === name)) continue
    findings.possibleCauses.push(
      `The ACL ${name} is not in acl.conf. If it is in a database, end it with "${permitLine}".`,
    )
  }

  const denyingAcls = acls.filter((list) => matchesNetworkList(deniedNetworks(list), nodeAddress))
  for (const list of sortBottomUp(denyingAcls)) {
    editor.appendToSection(list, permitLine, 'which denies the node')
  }
}

const aclVariables = (sections: readonly Section[]): Variable[] =>
  sections.flatMap(({ variables }) => variables).filter(({ name }) => name === 'acl')

function deniedNetworks({ variables }: Section): string[] {
  const negate = (item: string): string => (item.startsWith('!') ? item.slice(1) : `!${item}`)
  return variables.flatMap(({ name, value }) => {
    if (name === 'deny') return splitList(value)
    return name === 'permit' ? splitList(value).map(negate) : []
  })
}

/**
 * Stops Asterisk from mistaking the node for a trunk or phone. An `identify` section assigns source
 * addresses to an endpoint, and Asterisk may pick any section that matches. The node's address is
 * therefore excluded from the sections of other endpoints.
 */
function planIdentifyExclusions(editor: ConfigEditor, { name, sipListen }: AsteriskSettings): void {
  const { pbx, findings } = editor
  const host = `${sipListen.host}/32`
  const exclusion = `match=!${host}`
  const sections = sectionsOfType(pbx.readConf('pjsip.conf'), 'identify')
  const conflictingIdentifySections = pbx.running.identifySections.filter(
    ({ endpoint, matches }) => endpoint !== name && matchesNetworkList(matches, sipListen),
  )

  const toEdit: Section[] = []
  for (const identify of conflictingIdentifySections) {
    const section = sections.find((candidate) => candidate.name === identify.name)
    // Check whether the `identify` section lists the node's exact IP address rather than a
    // surrounding network. If so, a trunk really uses that address, and the setup must not exclude
    // the address because the trunk would break.
    const matchesExactHost = identify.matches.includes(host)
    if (section === undefined || matchesExactHost || !pbx.isEditable(section.endLocation.file)) {
      findings.possibleCauses.push(describeConflict(identify, section, exclusion))
    } else if (findVariable(section, 'match')?.value !== `!${host}`) {
      toEdit.push(section)
    }
  }
  for (const section of sortBottomUp(toEdit)) {
    editor.appendToSection(section, exclusion, 'which also matches the node')
  }
}

function describeConflict(
  identify: IdentifySection,
  section: Section | undefined,
  exclusion: string,
): string {
  const locationPhrase =
    section === undefined
      ? 'in the database or in pjsip_wizard.conf'
      : `at ${formatLocation(section.location)}`
  return (
    `The identify section [${identify.name}] ${locationPhrase} also matches the node, so Asterisk may match ` +
    `it to the endpoint ${identify.endpoint}: add "${exclusion}" there, or choose another address ` +
    'with sip_listen.'
  )
}

/**
 * Sorts sections from the bottom of the file to the top, so that inserting a line does not shift
 * the sections that are still to be edited.
 */
const sortBottomUp = (sections: readonly Section[]): Section[] =>
  sections.toSorted((a, b) => b.endLocation.line - a.endLocation.line)

const splitList = (list: string): string[] => list.split(',').map((item) => item.trim())

/**
 * Whether an address matches a list of networks such as `10.0.0.0/8`, `10.0.0.0/255.0.0.0` and
 * `!10.0.0.1:5060`. The last matching entry decides, and `!` negates it.
 */
function matchesNetworkList(networks: readonly string[], address: Address): boolean {
  const lastMatch = networks.findLast((network) => isInNetwork(address, network))
  return lastMatch !== undefined && !lastMatch.startsWith('!')
}

function isInNetwork({ host, port }: Address, network: string): boolean {
  const [, base = '', requiredPort = port, mask = '32'] =
    /^!?([\d.]+)(?::(\d+))?(?:\/([\d.]+))?$/.exec(network) ?? []
  if (!isIPv4(base) || !isIPv4(host) || Number(requiredPort) !== port) return false

  const maskBits = isIPv4(mask) ? ipv4ToInteger(mask) : 2 ** 32 - 2 ** (32 - Number(mask))
  return (ipv4ToInteger(base) & maskBits) === (ipv4ToInteger(host) & maskBits)
}

const ipv4ToInteger = (address: string): number =>
  address.split('.').reduce((bits, byte) => (bits << 8) | Number(byte), 0)
