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
import { pbxConditionKinds, type DaemonConditionKind } from '../../pbx/states/conditions.ts'
import { daemonWording } from './wording.ts'

const daemonConditionKinds = {
  'reload-failed': alarm(
    'The configuration could not be reloaded. The node still runs with its previous settings, and its next start may fail.',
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
    'A changed setting needs a restart to take effect, or another release was installed while the node was running. Only commands that run on this server detect a new release.',
    'Run "systemctl restart lampfield".',
  ),
  setup: {
    severity: 'maintenance',
    meaning:
      'The Asterisk configuration has changed since the setup, or was written by an earlier release of Lampfield. If the bridge is off, the severity is alarm. Only commands that run as root on this server detect this condition.',
    remedy: 'Run "lampfield asterisk setup".',
  },
  corosync: {
    severity: 'maintenance',
    meaning:
      'Asterisk still shares states through res_corosync, which turns lamps off when corosync stops. Only commands that run as root on this server detect this condition.',
    remedy:
      'Disable the module, and restart Asterisk: see "Move each server" in the migration guide.',
  },
} satisfies Readonly<Record<DaemonConditionKind, ConditionDefinition>>

/** The kinds that a node must be told about, because the engine does not define them. */
export const addedConditionKinds = { ...pbxConditionKinds, ...daemonConditionKinds }

export const conditionKinds = { ...engineConditionKindsIn(daemonWording), ...addedConditionKinds }
