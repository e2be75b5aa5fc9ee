/** Phrases in the messages of the command line, the setup and the daemon that have changed since the last release. */
export const commandsRewordings: readonly (readonly [before: string | RegExp, today: string])[] = [
  ['no live server reports this mailbox', 'no message counts are known for this mailbox'],
  ['no hint of Asterisk can show', 'no Asterisk hint can show'],
  ['MEMBER  COUNTS', 'STATUS  USED'],
  [/(?<=VALUE +)FROM$/gm, 'SOURCE'],
  ['Web page:    none (see the setting http)', 'Web UI:      none (see the http setting)'],
  ['or ";" in front of a comment', 'or start the line with ";" to make it a comment'],
  ['set both or none', 'set both or neither'],
  ['Asterisk must know one address of', 'Asterisk needs one specific address for'],
  ['choose another place', 'choose another path'],
  ['page: https://pbx2:8090', 'web UI: https://pbx2:8090'],
]
