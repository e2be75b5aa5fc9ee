/**
 * The devices that make up a FreePBX user: her phones, the lamps of her features, and the devices
 * that Lampfield publishes for her. Maps a user's number to these devices, and back.
 */
import { isPhone } from './device-name.ts'
import { userFeatures } from './user-features.ts'

/** FreePBX numbers a user's web phone with this prefix and her own number. */
const webPhonePrefix = '99'

/** Returns the phones that FreePBX names after a user's number. */
export const standardDevicesOf = (number: string): string[] => [
  `PJSIP/${number}`,
  `PJSIP/${webPhonePrefix}${number}`,
  `SIP/${number}`,
  `IAX2/${number}`,
]

/** Returns the device that combines the user's phones that are not named after her number. */
export const userDeviceOf = (number: string): string => `User:${number}`

/** Returns the device that is in use while the user is paused in a queue of her own server. */
export const pauseDeviceOf = (number: string): string => `Pause:${number}`

/** Returns the devices whose combined state a BLF key for the user shows on any server. */
export const hintDevicesOf = (number: string): string[] => [
  ...standardDevicesOf(number),
  userDeviceOf(number),
  `Custom:DND${number}`,
]

/**
 * Returns the queue member, such as `PJSIP/101`, if the device is one that Asterisk sets to INUSE
 * while that member is paused.
 */
export const memberOfQueuePause = (device: string): string | undefined =>
  /^Queue:.+_pause_(\w+\/.+)$/.exec(device)?.[1]

/** Returns the agent's number if the device is the queue pause of a FreePBX agent. */
export const agentOfQueuePause = (device: string): string | undefined =>
  /^Queue:.+_pause_Local\/(\d+)@from-queue\/n$/.exec(device)?.[1]

/**
 * Returns whether a device is a phone with this number, of any channel driver. The number of a DAHDI
 * device is that of its port.
 */
export const isPhoneWithNumber = (device: string, number: string): boolean =>
  isPhone(device) && !device.startsWith('DAHDI/') && device.endsWith(`/${number}`)

const families = userFeatures.map(({ family }) => family).join('|')
const userLampPattern = new RegExp(`^Custom:(?:${families})(\\d+)$`)
/** The lamps that FreePBX names after each phone. A queue login adds `*` and the queue. */
const phoneLampPattern = new RegExp(
  `^Custom:(?:DEV(?:${families})|FOLLOWME|QUEUE(?=\\d+\\*))(\\d+)(?:\\*\\d+)?$`,
)

/**
 * Returns the number of the user after whom a device is named, if any. `PJSIP/9912` is the web
 * phone of user 12 only if 9912 is not a user herself.
 */
export function findOwner(device: string, isUser: (number: string) => boolean): string | undefined {
  const member = memberOfQueuePause(device)
  if (member !== undefined) {
    const extension = /^Local\/([^@]+)@/.exec(member)?.[1]
    if (extension === undefined) return findOwner(member, isUser)
    return isUser(extension) ? extension : undefined
  }

  const lampUser = userLampPattern.exec(device)?.[1]
  if (lampUser !== undefined) return isUser(lampUser) ? lampUser : undefined

  const lampPhone = phoneLampPattern.exec(device)?.[1]
  if (lampPhone !== undefined) return possibleUsersOf(lampPhone).find(isUser)

  const isNamedAfter = (user: string): boolean =>
    isPhoneWithNumber(device, user) ||
    [...hintDevicesOf(user), pauseDeviceOf(user)].includes(device)
  return possibleUsersOf(device.slice(device.search(/[/:]/) + 1))
    .filter(isUser)
    .find(isNamedAfter)
}

/** Returns the users after whom a phone, such as `99200`, may be named. */
export const possibleUsersOf = (phone: string): string[] =>
  phone.startsWith(webPhonePrefix) ? [phone, phone.slice(webPhonePrefix.length)] : [phone]
