/** The AstDB keys that the bridge shares, their lamps, and the values that they can have. */
import type { DeviceState } from '../../model/device-state.ts'
import {
  featureKeyOf,
  findFeaturesByName,
  userLampOf,
  type UserFeature,
} from '../../model/user-features.ts'
import type { AsteriskSettings } from '../settings.ts'

/** A day/night switch of FreePBX has its number after each prefix. */
export const nightSwitch = {
  keyPrefix: 'DAYNIGHT/C',
  lampPrefix: 'Custom:DAYNIGHT',
  modes: new Map<DeviceState, string>([
    ['INUSE', 'NIGHT'],
    ['NOT_INUSE', 'DAY'],
  ]),
} as const

/** One feature of one user. */
export interface UserKey {
  readonly feature: UserFeature
  readonly user: string
  readonly key: string
  readonly lamp: string
}

/** The value of a key that does not exist. */
export const offValue = ''

/** None of these characters has a meaning in a dialplan expression or in an argument list. */
export const safeCharacters = '0-9a-zA-Z+*#'
const safeValuePattern = new RegExp(`^[${safeCharacters}]{0,40}$`)

export const isSafeValue = (value: string): boolean => safeValuePattern.test(value)

/** The features in the node's dialplan. Without a password, any local program can call it. */
export const dialplanFeaturesOf = ({ follow, credentials }: AsteriskSettings): UserFeature[] =>
  findFeaturesByName(follow).filter(
    ({ hasCallTarget }) => !hasCallTarget || credentials !== undefined,
  )

export function parseNumberAfterPrefix(prefix: string, name: string): string | undefined {
  const number = name.slice(prefix.length)
  return name.startsWith(prefix) && /^\d{1,20}$/.test(number) ? number : undefined
}

/** Finds the feature and the user in the name of a key or of a lamp. */
export function parseUserKey(
  features: readonly UserFeature[],
  nameKind: 'key' | 'lamp',
  name: string,
): UserKey | undefined {
  for (const feature of features) {
    const user = parseNumberAfterPrefix(userKeyOf(feature, '')[nameKind], name)
    if (user !== undefined) return userKeyOf(feature, user)
  }
  return undefined
}

const userKeyOf = (feature: UserFeature, user: string): UserKey => ({
  feature,
  user,
  key: featureKeyOf(feature, user),
  lamp: userLampOf(feature, user),
})
