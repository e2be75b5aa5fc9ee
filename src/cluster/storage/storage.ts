/** The port through which a node keeps values over a restart. */

/** What a node persists across restarts: JSON values by name. */
export interface Storage {
  read(): Promise<ReadonlyMap<string, unknown>>
  /**
   * Resolves when the value is on disk; undefined deletes it. A value that was refused is written
   * with the next one.
   */
  write(name: string, value: unknown): Promise<void>
  close(): Promise<void>
  /** Says which values were lost before this run, and what to do. */
  readonly loss?: string | undefined
}
