/**
 * What Asterisk does with a request before it looks at its states: access lists, then the search
 * for its endpoint.
 */
import { isIPv4 } from 'node:net'
import type { Address, AsteriskSettings } from '../../../asterisk/settings.ts'
import { placeText, sectionsOfType, variableOf, type Section } from '../inspect/asterisk-conf.ts'
import type { Site } from './config-editor.ts'

/** Plans that requests of the node pass, and count as those of its own endpoint. */
export function planAdmission(site: Site, settings: AsteriskSettings): void {
  passAccessLists(site, settings.sipListen)
  outrankIdentifies(site, settings)
  outrankAnonymous(site)
}

/**
 * A request must pass each section of type acl, and each list of acl.conf that such a section
 * names.
 */
function passAccessLists(site: Site, node: Address): void {
  const global = sectionsOfType(site.conf('pjsip.conf'), 'acl')
  const names = global.flatMap(({ variables }) =>
    variables.filter(({ name }) => name === 'acl').flatMap(({ value }) => itemsOf(value)),
  )
  const lists = [
    ...global,
    ...site.conf('acl.conf').sections.filter(({ name }) => names.includes(name)),
  ]
  const elsewhere = site
    .conf('sorcery.conf')
    .sections.flatMap(({ variables }) =>
      variables.filter(
        ({ name, value }) => name === 'acl' && !value.startsWith('config,pjsip.conf'),
      ),
    )
  for (const { value, place } of elsewhere) {
    site.suspects.push(
      `Asterisk takes access lists from ${value} (${placeText(place)}): end each of them with "permit=${node.host}".`,
    )
  }
  for (const unknown of names.filter((name) => !lists.some((list) => list.name === name))) {
    site.suspects.push(
      `The access list ${unknown} is not in acl.conf. If it is in a database, end it with "permit=${node.host}".`,
    )
  }
  const denies = ({ variables }: Section): boolean => {
    const rules = variables.filter(({ name }) => name === 'permit' || name === 'deny')
    const negated = (item: string): string => (item.startsWith('!') ? item.slice(1) : `!${item}`)
    return contains(
      rules.flatMap(({ name, value }) =>
        itemsOf(value).map((item) => (name === 'deny' ? item : negated(item))),
      ),
      node,
    )
  }
  for (const list of lastFirst(lists.filter(denies))) {
    site.addLine(list, `permit=${node.host}`, 'which refuses the node')
  }
}

/** Of several identify sections that match an address, any one can win. */
function outrankIdentifies(site: Site, { name, sipListen }: AsteriskSettings): void {
  const rivals = site.running.identifies.filter(
    ({ endpoint, matches }) => endpoint !== name && contains(matches, sipListen),
  )
  const line = `match=!${sipListen.host}/32`
  const sections = sectionsOfType(site.conf('pjsip.conf'), 'identify').filter((section) =>
    rivals.some(({ name }) => name === section.name),
  )
  // A trunk that names this very host needs it.
  const isWide = ({ name }: Section): boolean =>
    !rivals.some((rival) => rival.name === name && rival.matches.includes(`${sipListen.host}/32`))
  const mendable = sections.filter((section) => isWide(section) && site.canEdit(section.end.file))
  for (const section of lastFirst(mendable)) {
    if (variableOf(section, 'match')?.value !== `!${sipListen.host}/32`) {
      site.addLine(section, line, 'which also matches the node')
    }
  }
  for (const rival of rivals.filter(
    ({ name }) => !mendable.some((section) => section.name === name),
  )) {
    const section = sections.find(({ name }) => name === rival.name)
    const place =
      section === undefined
        ? 'in the database or in pjsip_wizard.conf'
        : `at ${placeText(section.place)}`
    site.suspects.push(
      `The identify section [${rival.name}] ${place} also matches the node, so Asterisk may take it for the endpoint ${rival.endpoint}: ` +
        `add "${line}" there, or choose another address with sip_listen.`,
    )
  }
}

function outrankAnonymous(site: Site): void {
  const { identifiers, endpoints } = site.running
  const anonymous = identifiers.indexOf('anonymous')
  const ip = identifiers.indexOf('ip')
  if (anonymous < 0 || anonymous > ip || !endpoints.some((name) => /^anonymous(@|$)/.test(name))) {
    return
  }
  const [global] = sectionsOfType(site.conf('pjsip.conf'), 'global')
  const place =
    global === undefined ? undefined : variableOf(global, 'endpoint_identifier_order')?.place
  const order = identifiers.filter((name) => name !== 'ip').toSpliced(anonymous, 0, 'ip')
  site.obstacles.push(
    `Asterisk takes the node for the endpoint anonymous: write "endpoint_identifier_order=${order.join(',')}" ` +
      `${place === undefined ? 'into its global settings of pjsip' : `at ${placeText(place)}`}, and restart Asterisk.`,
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
function contains(networks: readonly string[], { host, port }: Address): boolean {
  const numberOf = (address: string): number =>
    address.split('.').reduce((number, part) => (number << 8) | Number(part), 0)
  const last = networks.findLast((network) => {
    const [, base = '', only = port, mask = '32'] =
      /^!?([\d.]+)(?::(\d+))?(?:\/([\d.]+))?$/.exec(network) ?? []
    const bits = isIPv4(mask) ? numberOf(mask) : mask === '0' ? 0 : -1 << (32 - Number(mask))
    return (
      isIPv4(base) &&
      isIPv4(host) &&
      Number(only) === port &&
      (numberOf(base) & bits) === (numberOf(host) & bits)
    )
  })
  return last?.startsWith('!') === false
}
