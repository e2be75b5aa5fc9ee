/**
 * Describes the AstDB keys that Lampfield keeps the same on all servers, such as a user's call
 * forwarding. Defines their names, their valid values, and the lamp that shows each key's state.
 */
import type { DeviceState } from '../../states/device-state.ts'
import {
  featureKeyOf,
  findFeaturesByName,
  userLampOf,
  type UserFeature,
} from '../../states/user-features.ts'
import type { AsteriskSettings } from '../settings.ts'

/**
 * How FreePBX represents a day/night switch. For example, switch 1 has the AstDB key `DAYNIGHT/C1`
 * and the lamp `Custom:DAYNIGHT1`.
 */
export const dayNightSwitchFormat = {
  keyPrefix: 'DAYNIGHT/C',
  lampPrefix: 'Custom:DAYNIGHT',
  modes: new Map<DeviceState, string>([
    ['INUSE', 'NIGHT'],
    ['NOT_INUSE', 'DAY'],
  ]),
} as const

/** The AstDB key and lamp for one feature of one user, such as do not disturb for user 104. */
export interface UserKey {
  readonly feature: UserFeature
  readonly user: string
  readonly key: string
  readonly lamp: string
}

/**
 * The value of a user feature that is off. The feature's AstDB key then does not exist, and
 * Asterisk reads a missing key as an empty string.
 */
export const offValue = ''

/**
 * Characters allowed in a replicated AstDB value. None of them has a special meaning in a dialplan
 * argument list, or inside the quoted strings of a dialplan expression.
 */
export const safeCharacters = '0-9a-zA-Z+*#'
const safeValuePattern = new RegExp(`^[${safeCharacters}]{0,40}$`)

export const isSafeValue = (value: string): boolean => safeValuePattern.test(value)

/**
 * Returns the user features to include in the generated dialplan. Call forwarding is included only
 * if a SIP password is set, because otherwise any local program could run that part of the dialplan
 * and redirect calls.
 */
export const dialplanFeaturesOf = ({ follow, credentials }: AsteriskSettings): UserFeature[] =>
  findFeaturesByName(follow).filter(
    ({ hasCallTarget }) => !hasCallTarget || credentials !== undefined,
  )

export function parseNumberAfterPrefix(prefix: string, name: string): string | undefined {
  const number = name.slice(prefix.length)
  return name.startsWith(prefix) && /^\d{1,20}$/.test(number) ? number : undefined
}

/**
 * Parses the name of an AstDB key or of a lamp into its feature and user. Returns undefined if the
 * name belongs to none of the given features.
 */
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
