/**
 * Lets nodes of releases up to 0.5 join the cluster. An application can attach metadata to its
 * node, and those releases publish that metadata without checking that its values are strings.
 */
import { toMemberMetadata } from './description.ts'

/**
 * Takes the description that another node has published about itself, and converts its application
 * metadata (`facts`) to strings. Old releases can send other types there. A single such value would
 * fail validation, and the whole node would be ignored.
 */
export function withStringMetadata(description: unknown): unknown {
  if (typeof description !== 'object' || description === null) return description
  if (!('facts' in description)) return description
  return { ...description, facts: toMemberMetadata(description.facts) }
}
