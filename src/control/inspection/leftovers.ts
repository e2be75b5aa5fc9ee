/**
 * Notices what a deleted extension leaves behind. Asterisk never withdraws its lamps and its
 * mailbox, so only an administrator can.
 */
import type { Node } from '../../cluster/node.ts'
import type { EntryView } from '../../cluster/views.ts'
import type { EntityId } from '../../model/entity-id.ts'
import type { MailboxCounts } from '../../model/mailbox.ts'
import { userFeatures } from '../../model/user-features.ts'
import { isReachablePhone } from './same-number.ts'

/** A lamp of FreePBX for a feature such as DND, of a user or of one of her phones. */
const switchLamp = /^Custom:(?<ofPhone>DEV)?(?<family>[A-Z]+)(?<number>\d+)$/
const userMailbox = /^(?<number>\d+)@[\w-]+$/
const numberedPhone = /^[^:/]+\/(?<number>\d+)$/

const notesMax = 5

/**
 * Messages about states that one server reports for a number whose phone is on another one: for
 * one key, or for all.
 */
export function leftoverNotes(node: Node, only?: string): string[] {
  if (only !== undefined && !switchLamp.test(only) && !userMailbox.test(only)) return []

  const devices = entriesOf(node, 'device_state')
  const mailboxes = entriesOf(node, 'mwi')
  const phones = new Phones(node, devices)
  const isAsked = ({ key, counted }: EntryView): boolean => counted && (only ?? key) === key

  const lampNotes = devices.filter(isAsked).flatMap((entry) => {
    const { ofPhone, family, number = '' } = switchLamp.exec(entry.key)?.groups ?? {}
    const lamp = userFeatures.find((feature) => feature.family === family)?.lamp
    if (lamp === undefined || entry.value !== lamp.on) return []

    const home = phones.elsewhere(number, entry)
    // The setting follow lights the lamps of a user on all its servers.
    if (home === undefined || isFollowed(node, `${family}/${number}`)) return []

    // Calls follow the key in Asterisk's database, so the lamp alone would leave a new user with
    // this number unreachable.
    const clearKey = ofPhone === undefined ? [`database del ${family} ${number}`] : []
    const clearLamp = `devstate change ${entry.key} ${lamp.off}`
    const commands = [...clearKey, clearLamp].map((command) => `asterisk -rx "${command}"`)
    return note(entry, `${entry.key} as ${lamp.on}`, home, commands.join('; '))
  })

  const reporters = new Set(mailboxes.map(({ key, entity }) => `${entity} ${key}`))
  const mailboxNotes = mailboxes.filter(isAsked).flatMap((entry) => {
    const { key } = entry
    const home = phones.elsewhere(userMailbox.exec(key)?.groups?.['number'] ?? '', entry)
    if (
      home === undefined ||
      !hasNewMessages(entry.value) ||
      !hasNewMessages(node.get('mwi', key))
    ) {
      return []
    }

    // A voicemail server has the messages of all phones, whose servers have no mailboxes.
    const isDoubtful = only !== undefined || reporters.has(`${home.entity} ${key}`)
    return isDoubtful
      ? note(entry, `new messages in ${key}`, home, `lampfield mwi set ${key} 0 0`)
      : []
  })

  return [...lampNotes, ...mailboxNotes].slice(0, notesMax)
}

/** Which servers have which phones. */
class Phones {
  /** The entries of the phones that can be reached, by number. */
  readonly #reachable = new Map<string, EntryView[]>()
  /** The numbers that each server has, also those whose phone is not registered there. */
  readonly #configured = new Map<EntityId, Set<string>>()
  /** The servers with the setting follow. */
  readonly #following: ReadonlySet<EntityId>

  constructor(node: Node, devices: readonly EntryView[]) {
    this.#following = new Set(
      node.members().flatMap(({ entity, facts }) => (facts['follow'] === undefined ? [] : entity)),
    )

    for (const entry of devices) {
      const number = numberedPhone.exec(entry.key)?.groups?.['number']
      if (number === undefined || entry.value === 'INVALID') continue
      this.#configured.set(
        entry.entity,
        (this.#configured.get(entry.entity) ?? new Set<string>()).add(number),
      )
      if (isReachablePhone(entry)) {
        this.#reachable.set(number, [...(this.#reachable.get(number) ?? []), entry])
      }
    }
  }

  /**
   * The phone with this number, if it is neither on the server of the entry nor on the other server
   * of its active pair.
   */
  elsewhere(number: string, { entity }: EntryView): EntryView | undefined {
    const phones = this.#reachable.get(number) ?? []
    const isAtHome = phones.some(
      (phone) => phone.entity === entity || this.#isPair(entity, phone.entity, number),
    )
    return isAtHome ? undefined : phones[0]
  }

  /**
   * The servers of an active pair have the same users, so each can have states of a user who is
   * registered at the other.
   */
  #isPair(server: EntityId, home: EntityId, number: string): boolean {
    if (this.#following.has(server) && this.#following.has(home)) return true

    const otherUsers = [...(this.#configured.get(home) ?? [])].filter((other) => other !== number)
    const common = otherUsers.filter((other) => this.#configured.get(server)?.has(other))
    return common.length > otherUsers.length / 2
  }
}

function note({ name }: EntryView, what: string, home: EntryView, command: string): string {
  const finding = `${name} reports ${what}, but the phone ${home.key} is on ${home.name}.`
  return `${finding} If the extension was deleted on ${name}, run there: ${command}`
}

const isSubscribed = (node: Node, channel: string): boolean =>
  node.channels().some((role) => role.channel === channel && role.subscribe)

const entriesOf = (node: Node, channel: string): EntryView[] =>
  isSubscribed(node, channel) ? [...node.entries(channel)] : []

const isFollowed = (node: Node, key: string): boolean =>
  isSubscribed(node, 'shared_db') && Boolean(node.get('shared_db', key))

const hasNewMessages = (counts: unknown): boolean =>
  ((counts as MailboxCounts | undefined)?.newMessages ?? 0) > 0
