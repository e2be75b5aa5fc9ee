/**
 * Finds the people behind devices, mailboxes and hints. A person is an extension that has at least
 * one device, and a name in the shared value `people/NUMBER`, or else in `cidname/NUMBER`.
 */
import type { Hint } from '../../api/schemas.ts'
import {
  findOwner,
  hintDevicesOf,
  isPhoneWithNumber,
  memberOfQueuePause,
} from '../../../pbx/states/user-devices.ts'
import { groupBy } from '../group-by.ts'
import type { StateStore } from './state-store.ts'

export const technologyPrefixPattern = /^([^/:@]+)[/:](?=.)/

/** Returns a device without its technology prefix: `PJSIP/100` becomes `100`. */
export const numberOf = (device: string): string => device.replace(technologyPrefixPattern, '')

/** Returns the number of a hint or a mailbox: `100@default` becomes `100`. */
export const withoutContext = (extension: string): string => extension.replace(/@.*/, '')

export interface Person {
  readonly number: string
  readonly name: string
  /** All of her devices that have a lamp, beginning with `hintDevices`. */
  readonly devices: readonly string[]
  /** Her devices without those that her hint borrows from other people. */
  readonly ownDevices: readonly string[]
  /** The devices that determine her state. */
  readonly hintDevices: readonly string[]
}

const nameCollator = new Intl.Collator(undefined, { numeric: true })

/** Caches its results, so replace it when the names, the hints or the set of devices change. */
export class PhoneBook {
  readonly #states: StateStore
  /** The devices of each named extension's hint. Of several contexts, the first one is used. */
  readonly #hintsByNumber = new Map<string, readonly string[]>()
  readonly #ownersByHint: ReadonlyMap<string, string | undefined>
  readonly #owners = new Map<string, string | undefined>()
  #people: readonly Person[] | undefined

  constructor(states: StateStore, hints: readonly Hint[]) {
    this.#states = states
    for (const { extension, devices } of hints) {
      const number = withoutContext(extension)
      if (this.#nameOf(number) === '' || this.#hintsByNumber.has(number)) continue
      this.#hintsByNumber.set(number, [...new Set(devices.map(({ name }) => name))])
    }
    this.#ownersByHint = findOwnersByHint(this.#hintsByNumber)
  }

  /**
   * Returns the number of the person after whom a device is named, or else whose hint lists it. A
   * queue pause belongs to the owner of the paused phone.
   */
  ownerOf(device: string): string | undefined {
    if (!this.#owners.has(device)) {
      const namesake = findOwner(device, (number) => this.#nameOf(number) !== '')
      const phone = memberOfQueuePause(device) ?? device
      const ownerByHint = this.#ownersByHint.get(phone) ?? this.#ownersByHint.get(device)
      this.#owners.set(device, namesake ?? ownerByHint)
    }
    return this.#owners.get(device)
  }

  /** Returns the name of a device's owner, or an empty string. */
  nameOfDevice(device: string): string {
    const owner = this.ownerOf(device)
    return owner === undefined ? '' : this.#nameOf(owner)
  }

  /** Returns the name for a hint or a mailbox such as `100@default`, or an empty string. */
  nameOfExtension(extension: string): string {
    return this.#nameOf(withoutContext(extension))
  }

  /** All people, sorted by name. */
  get people(): readonly Person[] {
    this.#people ??= this.#listPeople()
    return this.#people
  }

  #listPeople(): Person[] {
    const devicesByOwner = groupBy(this.#states.sortedDevices, (device) => this.ownerOf(device))
    const people: Person[] = []
    for (const number of new Set([...devicesByOwner.keys(), ...this.#hintsByNumber.keys()])) {
      if (number === undefined) continue

      const ownDevices = devicesByOwner.get(number) ?? []
      const hintDevices =
        this.#hintsByNumber.get(number)?.filter((device) => this.#states.lampStateOf(device)) ??
        defaultHintOf(number, ownDevices)
      const devices = [...new Set([...hintDevices, ...ownDevices])]
      if (devices.length === 0) continue
      people.push({ number, name: this.#nameOf(number), devices, ownDevices, hintDevices })
    }
    return people.sort(
      (a, b) => nameCollator.compare(a.name, b.name) || nameCollator.compare(a.number, b.number),
    )
  }

  #nameOf(number: string): string {
    const values = this.#states.stateOf('shared_db')
    const entry = values.get(`people/${number}`) ?? values.get(`cidname/${number}`)
    return entry?.value.trim() ?? ''
  }
}

/** Returns the devices of FreePBX's hint that a person has, and her phones of other drivers. */
function defaultHintOf(number: string, ownDevices: readonly string[]): string[] {
  const inHint = hintDevicesOf(number).filter((device) => ownDevices.includes(device))
  const phones = ownDevices.filter((device) => isPhoneWithNumber(device, number))
  return [...new Set([...inHint, ...phones])]
}

/**
 * Assigns each device to the shortest hint that lists it, so that a phone belongs to its user rather
 * than to her ring group. If there is a tie, the device belongs to no one.
 */
function findOwnersByHint(
  hintsByNumber: ReadonlyMap<string, readonly string[]>,
): Map<string, string | undefined> {
  const owners = new Map<string, string | undefined>()
  const shortestLengths = new Map<string, number>()
  for (const [number, devices] of hintsByNumber) {
    for (const device of devices) {
      const shortestLength = shortestLengths.get(device) ?? Infinity
      if (devices.length > shortestLength) continue
      owners.set(device, devices.length < shortestLength ? number : undefined)
      shortestLengths.set(device, devices.length)
    }
  }
  return owners
}
