/**
 * The per-user FreePBX features, such as do-not-disturb, that servers share if Lampfield's `follow`
 * setting lists them. FreePBX stores each feature's status in an AstDB key, routes calls according
 * to that key, and shows the status on the phones' lamps. To support another feature, add it to
 * `userFeatures`.
 */
import type { DeviceState } from './device-state.ts'

export interface UserFeature<Name extends string = UserFeatureName> {
  /**
   * The feature's name in the `follow` setting. Lampfield's Asterisk dialplan has an extension of
   * the same name, which applies the feature.
   */
  readonly name: Name
  /**
   * The feature's family in AstDB. For example, with `DND`, the key `DND/104` exists while user 104
   * has the feature on. The family also names the lamps: `Custom:DND104` for that user, and
   * `Custom:DEVDND5104` for the user's phone 5104.
   */
  readonly family: string
  readonly lampStates: { readonly on: DeviceState; readonly off: DeviceState }
  /**
   * Whether the feature's value in AstDB is a phone number that calls are forwarded to. Forwarded
   * calls can cost money, so such a feature requires a cluster key and a SIP password, and cannot
   * be set over HTTP. The number has to be polled, because it can change while the feature's lamp
   * stays on.
   */
  readonly hasCallTarget: boolean
}

export const userFeatures = [
  {
    name: 'dnd',
    family: 'DND',
    lampStates: { on: 'BUSY', off: 'UNAVAILABLE' },
    hasCallTarget: false,
  },
  {
    name: 'forwarding',
    family: 'CF',
    lampStates: { on: 'BUSY', off: 'NOT_INUSE' },
    hasCallTarget: true,
  },
] as const satisfies readonly UserFeature<string>[]

export type UserFeatureName = (typeof userFeatures)[number]['name']

export const findFeaturesByName = (names: readonly UserFeatureName[] = []): UserFeature[] =>
  [...new Set(names)].flatMap((name) => userFeatures.filter((feature) => feature.name === name))

export const featureKeyOf = ({ family }: UserFeature, user: string): string => `${family}/${user}`

export const userLampOf = ({ family }: UserFeature, user: string): string =>
  `Custom:${family}${user}`

export const phoneLampOf = ({ family }: UserFeature, phone: string): string =>
  `Custom:DEV${family}${phone}`

/** Returns the feature that a device shows, if it is the lamp of a user or of a phone. */
export function featureOfLamp(device: string): UserFeature | undefined {
  const family = /^Custom:(?:DEV)?([A-Z]+)\d+$/.exec(device)?.[1]
  return userFeatures.find((feature) => feature.family === family)
}

/** Returns whether an AstDB key holds a phone number that calls are forwarded to. */
export const isCallTargetKey = (key: string): boolean =>
  userFeatures.some(({ family, hasCallTarget }) => hasCallTarget && key.startsWith(`${family}/`))
