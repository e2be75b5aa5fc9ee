/** The kinds of condition that concern the Asterisk of a server. The bridge detects them. */
import { alarm } from '../../engine/model/condition.ts'

export const pbxConditionKinds = {
  asterisk: {
    ...alarm(
      'Asterisk on this server is stopped, refuses requests from the node, or is out of sync with the cluster.',
      'Run "lampfield asterisk status".',
    ),
    logPrefix: 'asterisk: ',
  },
  'remote-asterisk': alarm(
    'Asterisk on another server does not share its states, or it is stopped and no standby partner has taken over. While that server is booting, the severity is only a note.',
    'Start it, or run "lampfield asterisk status" there.',
  ),
}

export type PbxConditionKinds = typeof pbxConditionKinds

declare module '../../engine/model/condition.ts' {
  interface AddedConditionKinds extends PbxConditionKinds {}
}
