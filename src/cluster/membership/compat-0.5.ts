/**
 * Lets nodes of releases up to 0.5 join the cluster. Those releases publish the application's
 * metadata without checking that its values are strings.
 */
import { toMemberMetadata } from './description.ts'

/**
 * Converts the metadata (`facts`) in a member's description to strings. A single value of another
 * type would fail validation, and the whole member would be ignored.
 */
export function withStringMetadata(description: unknown): unknown {
  if (typeof description !== 'object' || description === null) return description
  if (!('facts' in description)) return description
  return { ...description, facts: toMemberMetadata(description.facts) }
}
