/**
 * Conditional writes of shared values (RFC 9110, section 13). With them, a client cannot overwrite
 * a change that has reached this node, and that the client has not seen.
 */
import { hash } from 'node:crypto'
import type { IncomingHttpHeaders } from 'node:http'
import type { Node } from '../../../engine/node/node.ts'

const channel = 'shared_db'

/**
 * Returns the entity tag of a key without its quotes, or undefined if the key has no value. The tag
 * identifies one write, so it is the same on all nodes, and changes if only the expiry is new.
 */
export function entityTagOf(node: Node, key: string): string | undefined {
  const value = node.get(channel, key)
  if (value === undefined) return undefined

  const write = [
    value,
    node.internals.timeOfWinner(channel, key),
    node.internals.ownerOf(channel, key, value),
  ]
  return hash('sha256', JSON.stringify(write), 'hex').slice(0, 24)
}

/** Throws unless `If-Match` and `If-None-Match` hold. Write in the same turn of the event loop. */
export function assertPreconditions(node: Node, key: string, headers: IncomingHttpHeaders): void {
  const { 'if-match': required, 'if-none-match': excluded } = headers
  if (required === undefined && excluded === undefined) return

  const tag = entityTagOf(node, key)
  // A proxy that compresses the response alters the tag: nginx prepends `W/`, and Apache appends
  // `-gzip`. The tag is therefore searched for in the header.
  const matches = (header: string): boolean =>
    tag !== undefined && (header === '*' || header.includes(tag))

  if (required !== undefined && !matches(required)) {
    throw preconditionError(tag === undefined ? `there is no key ${key}` : `${key} has changed`)
  }
  if (excluded !== undefined && matches(excluded)) throw preconditionError(`${key} already exists`)
}

const preconditionError = (message: string): Error =>
  Object.assign(new Error(message), { statusCode: 412 })
