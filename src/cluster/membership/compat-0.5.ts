/** Releases up to 0.5 publish the facts of their application unchecked. */
import { toMemberMetadata } from './description.ts'

/** Returns a description whose facts are all strings, so that its node is not overlooked. */
export function withStringMetadata(description: unknown): unknown {
  if (typeof description !== 'object' || description === null) return description
  if (!('facts' in description)) return description
  return { ...description, facts: toMemberMetadata(description.facts) }
}
