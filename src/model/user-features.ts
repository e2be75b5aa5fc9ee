/**
 * The features of a user that the setting `follow` can share. FreePBX routes calls by a key in
 * Asterisk's database (AstDB), and shows that key on BLF lamps. To share another feature, add a row.
 */
import type { DeviceState } from './device-state.ts'

export interface UserFeature<Name extends string = UserFeatureName> {
  /** The word in the setting `follow`, and the extension in the node's dialplan. */
  readonly name: Name
  /**
   * With `DND`, user 104 has the key `DND/104` and the lamp `Custom:DND104`, and her phone 5104
   * has the lamp `Custom:DEVDND5104`. The key exists while the feature is on.
   */
  readonly family: string
  readonly lamp: { readonly on: DeviceState; readonly off: DeviceState }
  /**
   * Whether the value is a number to which calls are sent. It can cost money, so it needs a cluster
   * key and a SIP password, and HTTP cannot set it. It can change while the lamp stays on, so it is
   * polled.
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

/** Whether the value of this AstDB key sends calls to a number. */
export const isCallTargetKey = (key: string): boolean =>
  userFeatures.some(({ family, hasCallTarget }) => hasCallTarget && key.startsWith(`${family}/`))
