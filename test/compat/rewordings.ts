/** Phrases that were reworded after the last release. Empty this list at each new baseline. */
export const rewordings: readonly (readonly [before: string | RegExp, today: string])[] = [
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
  ['no live server reports the mailbox', 'no server reports the mailbox'],
  ['has the forwardings of users', "holds users' call forwarding settings"],
  ['in the header Content-Type', 'in the Content-Type header'],
  ['more digits than a number holds', 'too many digits for a JSON number'],
  ['If there is one elsewhere', 'If there is a server on another network'],
  [
    'its node must run there with the setting http',
    'check that a node is running there with the "http" setting enabled',
  ],
]
