/** The kinds of condition that concern the Asterisk of a server. The bridge detects them. */
import { alarm } from '../../engine/model/condition.ts'

export const pbxConditionKinds = {
  asterisk: {
    ...alarm(
      'The Asterisk of this server is stopped, refuses the node, or does not follow the cluster.',
      'Run "lampfield asterisk status".',
    ),
    logPrefix: 'asterisk: ',
  },
  'remote-asterisk': alarm(
    'The Asterisk of another server does not share its states, or is stopped and no partner has taken over. While that server boots, this is a note.',
    'Start it, or run "lampfield asterisk status" there.',
  ),
}

type PbxConditionKinds = typeof pbxConditionKinds

declare module '../../engine/model/condition.ts' {
  interface AddedConditionKinds extends PbxConditionKinds {}
}
