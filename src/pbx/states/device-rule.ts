/** Reads the `rule` of the channel `device_state`, such as "asterisk, latest for Custom:night*". */

/** Returns the patterns of the lasting devices that a rule names. */
export const latestPatternsOf = (rule: string): string[] =>
  rule.split(/, (?:latest for )?/).slice(1)
