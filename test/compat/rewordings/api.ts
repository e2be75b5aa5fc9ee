/** Phrases in the messages of the HTTP API, the engine and the bridge that have changed since the last release. */
export const apiRewordings: readonly (readonly [before: string | RegExp, today: string])[] = [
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
