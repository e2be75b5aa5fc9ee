/**
 * Compatibility with releases up to 0.5, which publish their application's metadata without
 * validating it.
 */
import { toMemberMetadata } from './description.ts'

/**
 * Converts the application metadata (`facts`) in the description that another node has published
 * about itself to strings. Old releases can send other types. One such value would fail validation,
 * and the whole node would be ignored.
 */
export function withStringMetadata(description: unknown): unknown {
  if (typeof description !== 'object' || description === null) return description
  if (!('facts' in description)) return description
  return { ...description, facts: toMemberMetadata(description.facts) }
}
