/**
 * What Asterisk does with a request before it looks at its states: access lists, then the search
 * for its endpoint.
 */
import { isIPv4 } from 'node:net'
import type { Address, AsteriskSettings } from '../../../asterisk/settings.ts'
import {
  placeText,
  sectionsOfType,
  variableOf,
  type Section,
  type Variable,
} from '../inspect/asterisk-conf.ts'
import type { Identify } from '../inspect/running-asterisk.ts'
import type { ConfigEditor } from './config-editor.ts'

/** Plans that the requests of the node pass, and are matched to its own endpoint. */
export function planAdmission(editor: ConfigEditor, settings: AsteriskSettings): void {
  planAccessLists(editor, settings.sipListen)
  planIdentifies(editor, settings)
}

/** A request must pass each section of type acl, and each list of acl.conf that these name. */
function planAccessLists(editor: ConfigEditor, node: Address): void {
  const { pbx, findings } = editor
  const permit = `permit=${node.host}`
  const global = sectionsOfType(pbx.readConf('pjsip.conf'), 'acl')
  const names = aclVariables(global).flatMap(({ value }) => itemsOf(value))
  const named = pbx.readConf('acl.conf').sections.filter(({ name }) => names.includes(name))
  const lists = [...global, ...named]

  for (const { value, place } of aclVariables(pbx.readConf('sorcery.conf').sections)) {
    if (value.startsWith('config,pjsip.conf')) continue
    findings.suspects.push(
      `Asterisk reads ACLs from ${value} (${placeText(place)}): ` +
        `end each of them with "${permit}".`,
    )
  }
  for (const name of names) {
    if (lists.some((list) => list.name === name)) continue
    findings.suspects.push(
      `The ACL ${name} is not in acl.conf. If it is in a database, end it with "${permit}".`,
    )
  }

  const refusing = lists.filter((list) => contains(deniedNetworks(list), node))
  for (const list of lastFirst(refusing)) {
    editor.appendToSection(list, permit, 'which denies the node')
  }
}

const aclVariables = (sections: readonly Section[]): Variable[] =>
  sections.flatMap(({ variables }) => variables).filter(({ name }) => name === 'acl')

function deniedNetworks({ variables }: Section): string[] {
  const negate = (item: string): string => (item.startsWith('!') ? item.slice(1) : `!${item}`)
  return variables.flatMap(({ name, value }) => {
    if (name === 'deny') return itemsOf(value)
    return name === 'permit' ? itemsOf(value).map(negate) : []
  })
}

/** Of several identify sections that match an address, any one can win. */
function planIdentifies(editor: ConfigEditor, { name, sipListen }: AsteriskSettings): void {
  const { pbx, findings } = editor
  const host = `${sipListen.host}/32`
  const exclusion = `match=!${host}`
  const sections = sectionsOfType(pbx.readConf('pjsip.conf'), 'identify')
  const rivals = pbx.running.identifies.filter(
    ({ endpoint, matches }) => endpoint !== name && contains(matches, sipListen),
  )

  const toEdit: Section[] = []
  for (const rival of rivals) {
    const section = sections.find((each) => each.name === rival.name)
    // A trunk that names this very host needs it.
    const needsHost = rival.matches.includes(host)
    if (section === undefined || needsHost || !pbx.isEditable(section.end.file)) {
      findings.suspects.push(describeRival(rival, section, exclusion))
    } else if (variableOf(section, 'match')?.value !== `!${host}`) {
      toEdit.push(section)
    }
  }
  for (const section of lastFirst(toEdit)) {
    editor.appendToSection(section, exclusion, 'which also matches the node')
  }
}

function describeRival(rival: Identify, section: Section | undefined, exclusion: string): string {
  const where =
    section === undefined
      ? 'in the database or in pjsip_wizard.conf'
      : `at ${placeText(section.place)}`
  return (
    `The identify section [${rival.name}] ${where} also matches the node, so Asterisk may match ` +
    `it to the endpoint ${rival.endpoint}: add "${exclusion}" there, or choose another address ` +
    'with sip_listen.'
  )
}

/** A new line moves those below it. */
const lastFirst = (sections: readonly Section[]): Section[] =>
  sections.toSorted((a, b) => b.end.line - a.end.line)

const itemsOf = (list: string): string[] => list.split(',').map((item) => item.trim())

/**
 * Whether a list of networks such as `10.0.0.0/8`, `10.0.0.0/255.0.0.0` and `!10.0.0.1:5060` has an
 * address. The last that matches decides.
 */
function contains(networks: readonly string[], address: Address): boolean {
  const last = networks.findLast((network) => isInNetwork(address, network))
  return last !== undefined && !last.startsWith('!')
}

function isInNetwork({ host, port }: Address, network: string): boolean {
  const [, base = '', onlyPort = port, mask = '32'] =
    /^!?([\d.]+)(?::(\d+))?(?:\/([\d.]+))?$/.exec(network) ?? []
  if (!isIPv4(base) || !isIPv4(host) || Number(onlyPort) !== port) return false

  const maskBits = isIPv4(mask) ? bitsOf(mask) : 2 ** 32 - 2 ** (32 - Number(mask))
  return (bitsOf(base) & maskBits) === (bitsOf(host) & maskBits)
}

const bitsOf = (address: string): number =>
  address.split('.').reduce((bits, byte) => (bits << 8) | Number(byte), 0)
