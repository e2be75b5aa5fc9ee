/** Keeps the clones of a virtual machine from sharing the HTTP token of their template. */
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Log } from '../../engine/basics/log.ts'
import { messageOf } from '../../engine/model/error.ts'
import { generatedTokenFileIn } from '../api/token.ts'

/**
 * Deletes the generated token if this machine has none of the MAC addresses of the previous start.
 * One address in common is enough, because interfaces come and go.
 */
export function discardClonedToken(dataDirectory: string, macs: readonly string[], log: Log): void {
  if (macs.length === 0) return

  const tokenFile = generatedTokenFileIn(dataDirectory)
  const macsFile = join(dataDirectory, 'mac-addresses')
  try {
    const previous = existsSync(macsFile) ? readFileSync(macsFile, 'utf8') : ''
    if (previous !== '' && !macs.some((mac) => previous.includes(mac)) && existsSync(tokenFile)) {
      rmSync(tokenFile)
      log.warn(`the token in ${tokenFile} came from another machine, so this one gets a new token`)
    }
    writeFileSync(macsFile, macs.join('\n'), { flush: true })
  } catch (error) {
    log.warn(`could not check whether ${tokenFile} came from another machine: ${messageOf(error)}`)
  }
}
