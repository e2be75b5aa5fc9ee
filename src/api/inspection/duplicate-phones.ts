/** Notices phones that have one name on several servers. */
import type { EntryView } from '../../cluster/views.ts'

/**
 * A phone is named by its channel driver, such as `PJSIP/100`. Devices such as `Custom:door` are
 * none.
 */
const phonePattern = /^[^:/]+\/./
const isUnreachable = (value: unknown): boolean =>
  value === 'UNKNOWN' || value === 'INVALID' || value === 'UNAVAILABLE'

export const isReachablePhone = ({ key, value, counted }: EntryView): boolean =>
  counted && phonePattern.test(key) && !isUnreachable(value)

/**
 * The name of the trunk to a server. A dialplan uses it as the name of a PJSIP endpoint and in
 * lists, so nothing else may be in it.
 */
export const trunkEndpointOf = (server: string): string =>
  server.replaceAll(/[^\p{L}\p{N}._-]/gu, '_')

/** This many names are in the note. */
const maxNamesShown = 5

interface Server {
  readonly name: string
  readonly facts?: Readonly<Record<string, string>>
}

/**
 * A message about phones that can be reached on several servers under one name. `entries` are
 * those of one device, or of all.
 */
export function findDuplicatePhonesNote(
  entries: Iterable<EntryView>,
  members: readonly Server[] = [],
): string | undefined {
  // All servers have a trunk to each other one, with its name.
  const trunks = new Set(members.map(({ name }) => trunkEndpointOf(name)))
  const serversByPhone = new Map<string, string[]>()
  for (const entry of entries) {
    const { key, name } = entry
    if (isReachablePhone(entry) && !trunks.has(key.slice(key.indexOf('/') + 1))) {
      serversByPhone.set(key, [...(serversByPhone.get(key) ?? []), name])
    }
  }
  // Servers with the setting follow have the same users on purpose.
  const followingServers = new Set(
    members.filter(({ facts }) => facts?.['follow'] !== undefined).map(({ name }) => name),
  )
  const duplicates = [...serversByPhone].filter(
    ([, names]) => names.length > 1 && !names.every((name) => followingServers.has(name)),
  )
  if (duplicates.length === 0) return undefined
  const serverList = [...new Set(duplicates.flatMap(([, names]) => names))].sort().join(', ')
  const names = duplicates.slice(0, maxNamesShown).map(([name]) => name)
  const moreSuffix =
    duplicates.length > maxNamesShown ? ` and ${duplicates.length - maxNamesShown} more` : ''
  return (
    `${names.join(', ')}${moreSuffix} can be reached on several servers (${serverList}). If these are different phones, each server shows the calls ` +
    'and messages of the other: give them different numbers.'
  )
}
