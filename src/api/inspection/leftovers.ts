/**
 * Notices what a deleted extension leaves behind. Asterisk never withdraws its lamps and its
 * mailbox, so only an administrator can.
 */
import type { Node } from '../../cluster/node.ts'
import type { EntryView } from '../../cluster/views.ts'
import type { EntityId } from '../../model/entity-id.ts'
import type { MailboxCounts } from '../../model/mailbox.ts'
import { userFeatures } from '../../model/user-features.ts'
import { isReachablePhone } from './duplicate-phones.ts'

/** A lamp of FreePBX for a feature such as DND, of a user or of one of her phones. */
const featureLampPattern = /^Custom:(?<ofPhone>DEV)?(?<family>[A-Z]+)(?<number>\d+)$/
const userMailboxPattern = /^(?<number>\d+)@[\w-]+$/
const numberedPhonePattern = /^[^:/]+\/(?<number>\d+)$/

const maxNotes = 5

/**
 * Messages about states that one server reports for a number whose phone is on another one: for
 * one key, or for all.
 */
export function findLeftoverNotes(node: Node, onlyKey?: string): string[] {
  if (
    onlyKey !== undefined &&
    !featureLampPattern.test(onlyKey) &&
    !userMailboxPattern.test(onlyKey)
  ) {
    return []
  }

  const devices = entriesOf(node, 'device_state')
  const mailboxes = entriesOf(node, 'mwi')
  const phones = new PhoneIndex(node, devices)
  const isSelected = ({ key, counted }: EntryView): boolean => counted && (onlyKey ?? key) === key

  const lampNotes = devices.filter(isSelected).flatMap((entry) => {
    const { ofPhone, family, number = '' } = featureLampPattern.exec(entry.key)?.groups ?? {}
    const lamp = userFeatures.find((feature) => feature.family === family)?.lamp
    if (lamp === undefined || entry.value !== lamp.on) return []

    const remotePhone = phones.findPhoneElsewhere(number, entry)
    // The setting follow lights the lamps of a user on all its servers.
    if (remotePhone === undefined || isFollowed(node, `${family}/${number}`)) return []

    // Calls follow the key in Asterisk's database, so the lamp alone would leave a new user with
    // this number unreachable.
    const clearKey = ofPhone === undefined ? [`database del ${family} ${number}`] : []
    const clearLamp = `devstate change ${entry.key} ${lamp.off}`
    const commands = [...clearKey, clearLamp].map((command) => `asterisk -rx "${command}"`)
    return formatLeftoverNote(entry, `${entry.key} as ${lamp.on}`, remotePhone, commands.join('; '))
  })

  const reportedMailboxes = new Set(mailboxes.map(({ key, entity }) => `${entity} ${key}`))
  const mailboxNotes = mailboxes.filter(isSelected).flatMap((entry) => {
    const { key } = entry
    const remotePhone = phones.findPhoneElsewhere(
      userMailboxPattern.exec(key)?.groups?.['number'] ?? '',
      entry,
    )
    if (
      remotePhone === undefined ||
      !hasNewMessages(entry.value) ||
      !hasNewMessages(node.get('mwi', key))
    ) {
      return []
    }

    // A voicemail server has the messages of all phones, whose servers have no mailboxes.
    const isLikelyLeftover =
      onlyKey !== undefined || reportedMailboxes.has(`${remotePhone.entity} ${key}`)
    return isLikelyLeftover
      ? formatLeftoverNote(
          entry,
          `new messages in ${key}`,
          remotePhone,
          `lampfield mwi set ${key} 0 0`,
        )
      : []
  })

  return [...lampNotes, ...mailboxNotes].slice(0, maxNotes)
}

/** Which servers have which phones. */
class PhoneIndex {
  /** The entries of the phones that can be reached, by number. */
  readonly #reachablePhonesByNumber = new Map<string, EntryView[]>()
  /** The numbers that each server has, also those whose phone is not registered there. */
  readonly #numbersByServer = new Map<EntityId, Set<string>>()
  /** The servers with the setting follow. */
  readonly #followingServers: ReadonlySet<EntityId>

  constructor(node: Node, devices: readonly EntryView[]) {
    this.#followingServers = new Set(
      node.members().flatMap(({ entity, facts }) => (facts['follow'] === undefined ? [] : entity)),
    )

    for (const entry of devices) {
      const number = numberedPhonePattern.exec(entry.key)?.groups?.['number']
      if (number === undefined || entry.value === 'INVALID') continue
      this.#numbersByServer.set(
        entry.entity,
        (this.#numbersByServer.get(entry.entity) ?? new Set<string>()).add(number),
      )
      if (isReachablePhone(entry)) {
        this.#reachablePhonesByNumber.set(number, [
          ...(this.#reachablePhonesByNumber.get(number) ?? []),
          entry,
        ])
      }
    }
  }

  /**
   * The phone with this number, if it is neither on the server of the entry nor on the other server
   * of its active pair.
   */
  findPhoneElsewhere(number: string, { entity }: EntryView): EntryView | undefined {
    const phones = this.#reachablePhonesByNumber.get(number) ?? []
    const isOnSameServerOrPair = phones.some(
      (phone) => phone.entity === entity || this.#isActivePair(entity, phone.entity, number),
    )
    return isOnSameServerOrPair ? undefined : phones[0]
  }

  /**
   * The servers of an active pair have the same users, so each can have states of a user who is
   * registered at the other.
   */
  #isActivePair(server: EntityId, phoneServer: EntityId, number: string): boolean {
    if (this.#followingServers.has(server) && this.#followingServers.has(phoneServer)) return true

    const otherUsers = [...(this.#numbersByServer.get(phoneServer) ?? [])].filter(
      (user) => user !== number,
    )
    const commonUsers = otherUsers.filter((user) => this.#numbersByServer.get(server)?.has(user))
    return commonUsers.length > otherUsers.length / 2
  }
}

function formatLeftoverNote(
  { name }: EntryView,
  reportedState: string,
  remotePhone: EntryView,
  command: string,
): string {
  const finding = `${name} reports ${reportedState}, but the phone ${remotePhone.key} is on ${remotePhone.name}.`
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
