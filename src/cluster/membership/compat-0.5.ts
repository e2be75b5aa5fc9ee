/**
 * Compatibility with releases up to 0.5, which publish their application's metadata without
 * validating it.
 */
import { toMemberMetadata } from './description.ts'

/**
 * Converts the metadata values (`facts`) in a received description to strings. Without this, one
 * non-string value would make the whole description invalid, and its node would be ignored.
 */
export function withStringMetadata(description: unknown): unknown {
  if (typeof description !== 'object' || description === null) return description
  if (!('facts' in description)) return description
  return { ...description, facts: toMemberMetadata(description.facts) }
}
