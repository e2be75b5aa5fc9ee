/** The kinds of condition that concern the Asterisk of a server. The bridge detects them. */
import { alarm, type Condition } from '../../engine/model/condition.ts'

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

/** The kinds that only the daemon and its commands detect. `app/user-io/conditions.ts` defines them. */
export type DaemonConditionKind =
  | 'reload-failed'
  | 'http'
  | 'dialplan-refused'
  | 'restart-pending'
  | 'setup'
  | 'corosync'

declare module '../../engine/model/condition.ts' {
  interface AddedConditionKinds extends Record<
    keyof typeof pbxConditionKinds | DaemonConditionKind,
    ConditionDefinition
  > {}
}

/**
 * The kind of a health condition, such as `server-dead` or `joining`. The manual lists all kinds,
 * and future releases may add more.
 */
export type ConditionKind = Condition['kind']
