/** Entity IDs, which name servers. */
import { createHash } from 'node:crypto'
import { invalidArgument } from './error.ts'

/** Identifies one PBX server: six bytes, as in `01:23:45:67:89:ab`. */
export type EntityId = string

const zeroEntityId = '00:00:00:00:00:00'

/**
 * Reads an entity ID in upper or lower case. It is stricter than Asterisk, so that a typing error
 * does not name another server.
 */
export function parseEntityId(text: string): EntityId {
  const id = text.trim().toLowerCase()
  if (!/^[0-9a-f]{2}(:[0-9a-f]{2}){5}$/.test(id)) {
    throw invalidArgument(
      `"${text.slice(0, 40)}" is not an entity ID: use six pairs of hexadecimal digits, such as 01:23:45:67:89:ab`,
    )
  }
  if (id === zeroEntityId) {
    throw invalidArgument('an entity ID of zeros means "none": use another one')
  }
  return id
}

/**
 * An entity ID that always belongs to the same text. Its second digit marks it as locally
 * administered, so no interface has it.
 */
export function deriveEntityId(text: string): EntityId {
  const digits = createHash('sha256').update(text).digest('hex').slice(0, 10)
  return `02:${digits.match(/../g)!.join(':')}`
}
