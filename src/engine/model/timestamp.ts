/**
 * A timestamp is normally a time in milliseconds since 1970. The lowest timestamps are _undated_:
 * they only rank a write below all ordinary writes.
 *
 * | timestamp       | write                                                 |
 * | --------------- | ----------------------------------------------------- |
 * | 0               | an initial value                                      |
 * | between 0 and 1 | a value that a lone server has brought to the cluster |
 * | from 1 below 2  | a correction or an expiry, dated 1 ms after either    |
 */

export const isUndated = (time: number): boolean => time < 2

/**
 * Returns an undated timestamp that has the same order as `time`. Dividing by a power of two is
 * exact, so different timestamps stay different.
 */
export const toUndated = (time: number): number => (time < 1 ? time : time / 2 ** 53)
