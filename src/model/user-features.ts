/**
 * The per-user FreePBX features, such as do-not-disturb, that the `follow` setting can share
 * between servers. FreePBX routes calls according to a key in Asterisk's database (AstDB), and
 * mirrors that key on BLF lamps. To support another feature, add it to `userFeatures`.
 */
import type { DeviceState } from './device-state.ts'

export interface UserFeature<Name extends string = UserFeatureName> {
  /**
   * The feature's name in the `follow` setting. It is also the name of the extension that applies
   * the feature in Lampfield's Asterisk dialplan.
   */
  readonly name: Name
  /**
   * The feature's key prefix (family) in Asterisk's database. For example, with `DND`, the key
   * `DND/104` exists while user 104 has the feature on. The prefix also names the BLF lamps:
   * `Custom:DND104` for that user, and `Custom:DEVDND5104` for the user's phone 5104.
   */
  readonly family: string
  readonly lamp: { readonly on: DeviceState; readonly off: DeviceState }
  /**
   * Whether the AstDB value is a phone number that calls are forwarded to. Forwarded calls can cost
   * money, so such a feature requires a cluster key and a SIP password, and cannot be set over
   * HTTP. The number can change while the lamp stays on, so it has to be polled.
   */
  readonly hasCallTarget: boolean
}

export const userFeatures = [
  { name: 'dnd', family: 'DND', lamp: { on: 'BUSY', off: 'UNAVAILABLE' }, hasCallTarget: false },
  { name: 'forwarding', family: 'CF', lamp: { on: 'BUSY', off: 'NOT_INUSE' }, hasCallTarget: true },
] as const satisfies readonly UserFeature<string>[]

export type UserFeatureName = (typeof userFeatures)[number]['name']

export const findFeaturesByName = (names: readonly UserFeatureName[] = []): UserFeature[] =>
  [...new Set(names)].flatMap((name) => userFeatures.filter((feature) => feature.name === name))

export const featureKeyOf = ({ family }: UserFeature, user: string): string => `${family}/${user}`

export const userLampOf = ({ family }: UserFeature, user: string): string =>
  `Custom:${family}${user}`

export const phoneLampOf = ({ family }: UserFeature, phone: string): string =>
  `Custom:DEV${family}${phone}`

/** Returns whether an AstDB key holds a phone number that calls are forwarded to. */
export const isCallTargetKey = (key: string): boolean =>
  userFeatures.some(({ family, hasCallTarget }) => hasCallTarget && key.startsWith(`${family}/`))
