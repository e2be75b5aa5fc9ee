/** Keeps the clones of a virtual machine from sharing the HTTP token of their template. */
import { existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Log } from '../../engine/basics/log.ts'
import { messageOf } from '../../engine/model/error.ts'
import { uniqueMacAddresses } from '../../engine/network/identity.ts'
import { generatedTokenFileIn } from '../api/token.ts'

interface MacAddresses {
  /** Only these identify a machine, because an unused interface can have a vendor's placeholder. */
  readonly active: readonly string[]
  /** Includes the interfaces without a link, as after a power failure while the switch boots. */
  readonly installed: readonly string[]
}

export function readMacAddresses(): MacAddresses {
  const directory = '/sys/class/net'
  const names = existsSync(directory) ? readdirSync(directory) : []
  const installed = names.flatMap((name) => {
    try {
      return readFileSync(join(directory, name, 'address'), 'utf8').trim()
    } catch {
      // The entry is no interface, or has just been removed.
      return []
    }
  })
  return { active: uniqueMacAddresses(), installed }
}

/**
 * Deletes the generated token if this machine has none of the MAC addresses of the previous start.
 * One address in common is enough, because interfaces come and go.
 */
export function discardClonedToken(
  dataDirectory: string,
  { active, installed }: MacAddresses,
  log: Log,
): void {
  if (active.length === 0) return

  const tokenFile = generatedTokenFileIn(dataDirectory)
  const macsFile = join(dataDirectory, 'mac-addresses')
  try {
    const previous = existsSync(macsFile) ? readFileSync(macsFile, 'utf8') : ''
    const remaining = previous
      .split('\n')
      .filter((mac) => mac !== '' && (active.includes(mac) || installed.includes(mac)))
    if (previous !== '' && remaining.length === 0 && existsSync(tokenFile)) {
      rmSync(tokenFile)
      log.warn(`the token in ${tokenFile} came from another machine, so this one gets a new token`)
    }
    writeFileSync(macsFile, [...new Set([...remaining, ...active])].join('\n'), { flush: true })
  } catch (error) {
    log.warn(`could not check whether ${tokenFile} came from another machine: ${messageOf(error)}`)
  }
}
