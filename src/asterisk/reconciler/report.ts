/**
 * What a report of Asterisk means. Asterisk says what a value is, and never who set it or when, so
 * this is decided here and nowhere else.
 */

/**
 * The state of the link with Asterisk.
 *
 * - `absent`: it does not answer.
 * - `refused`: it answers, and does not accept this node.
 * - `starting`: it has just started, and reports what it found on its disk.
 * - `catching up`: it reports what has happened while this node did not listen, and then all that
 *   it has.
 * - `in step`: it reports each value when it is set.
 */
export type LinkState = (typeof linkStates)[number]
export const linkStates = ['absent', 'refused', 'starting', 'catching up', 'in step'] as const

/**
 * The value that Asterisk has for one key. Until the link is in step, all reports of a key are
 * merged into one.
 */
export interface Report {
  readonly value: string
  /** Of merged reports: the value of the first one. */
  readonly first?: string
  readonly link: LinkState
  /** Asterisk read the value from a storage that other servers change too. */
  readonly isShared?: boolean
  /** Of a value that a poll has found: the wall time at which the key still had its old value. */
  readonly notBeforeMs?: number | undefined
}

/** What a node knows of one key in its Asterisk. */
export interface Known {
  /** The value of the last report. */
  readonly held?: string | undefined
  /**
   * Values that Asterisk can still report although no phone or program sets them, mostly because
   * the node has told them. The newest one is last.
   */
  readonly told: readonly string[]
  /**
   * Of a key in Asterisk's database: values that it had so lately that its disk can still have
   * them.
   */
  readonly unsaved?: readonly string[] | undefined
  /** The time of the newest entry in the cluster, when Asterisk last had its value. */
  readonly time?: number | undefined
}

/**
 * A change was made by a person or a program. A repetition is an old value, and an echo is one that
 * came from this node.
 */
export type Verdict = 'change' | 'repetition' | 'echo'

/** Only a change may replace a value that another server has set. */
export function judge(
  { value, first, link, isShared = false }: Report,
  { held, told }: Known,
): Verdict {
  if (told.includes(value)) return 'echo'
  if (link === 'in step') return value !== held || isShared ? 'change' : 'repetition'
  // Of a key that the node knows nothing about, the first value can have any age.
  return value === (held ?? first) ? 'repetition' : 'change'
}

/**
 * The time of a change for the cluster, or undefined for the present. Of a change that the node
 * missed, it knows only that it followed the entry that Asterisk had. So it replaces this entry,
 * and none that was written since the node last read the key.
 */
export const timeOf = (
  { link, notBeforeMs = 0 }: Report,
  { time = 0 }: Known,
): number | undefined => (link === 'in step' ? undefined : Math.max(time + 1, notBeforeMs))
