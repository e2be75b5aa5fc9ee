/**
 * All kinds of condition that the daemon presents: those of the engine, those of a PBX, and those
 * that only the daemon and its commands detect.
 */
import {
  alarm,
  engineConditionKindsIn,
  note,
  type ConditionDefinition,
} from '../../engine/model/condition.ts'
import { pbxConditionKinds } from '../../pbx/states/conditions.ts'
import { daemonWording } from './wording.ts'

const daemonConditionKinds = {
  'reload-failed': alarm(
    'The last reload was refused. The node runs with its earlier settings, and its next start may fail.',
    'Correct the configuration, and run "systemctl reload lampfield".',
  ),
  http: alarm(
    'The http setting is enabled, but the node cannot serve HTTP on that address.',
    'Correct the address or its token file, and run "systemctl reload lampfield".',
  ),
  'dialplan-refused': alarm(
    'Within the last hour, CURL() in a dialplan sent a missing or wrong HTTP token, and got an empty answer.',
    'Follow "Give the dialplan the token" in asterisk.md of the manual. The next such request that succeeds ends the alarm.',
  ),
  'restart-pending': note(
    'A reload has found changed settings that take effect only at a restart, or another release was installed while the node ran. The latter is only detected by commands run on this server.',
    'Run "systemctl restart lampfield".',
  ),
  setup: {
    severity: 'maintenance',
    meaning:
      'The configuration of Asterisk has changed, or is from an earlier release. It is an alarm if the bridge is off. This is only detected by commands run as root on this server.',
    remedy: 'Run "lampfield asterisk setup".',
  },
  corosync: {
    severity: 'maintenance',
    meaning:
      'Asterisk still shares states through res_corosync, which turns lamps off when corosync stops. This is only detected by commands run as root on this server.',
    remedy:
      'Disable the module, and restart Asterisk: see "Move each server" in the migration guide.',
  },
} satisfies Readonly<Record<string, ConditionDefinition>>

type DaemonConditionKinds = typeof daemonConditionKinds

declare module '../../engine/model/condition.ts' {
  interface AddedConditionKinds extends DaemonConditionKinds {}
}

/** The kinds that a node must be told about, because the engine does not define them. */
export const addedConditionKinds = { ...pbxConditionKinds, ...daemonConditionKinds }

export const conditionKinds = { ...engineConditionKindsIn(daemonWording), ...addedConditionKinds }

/**
 * The kind of a health condition, such as `server-dead` or `joining`. The manual lists all kinds,
 * and future releases may add more.
 */
export type ConditionKind = keyof typeof conditionKinds
