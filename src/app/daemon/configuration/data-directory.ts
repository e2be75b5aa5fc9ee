/** Chooses the data directory for the setting `data_dir = auto`. */
import { existsSync } from 'node:fs'
import { homedir } from 'node:os'
import { basename, join } from 'node:path'
import { isWindows } from '../../user-io/platform.ts'

/**
 * Returns the default data directory. This is the system service's directory if it exists or if the
 * user is root, and a per-user directory otherwise.
 *
 * The service's directory is the default even for ordinary users, so that their CLI commands reach
 * the running service. This also prevents starting a second node by accident. That node would have
 * the same entity ID as the service, and would replace the service's states.
 */
export function defaultDataDirectory(): string {
  // Windows has no service, and any user could create its directory.
  if (isWindows()) return userDataDirectory()

  const serviceDirectory = findStateDirectoryOfNode(process.env) ?? '/var/lib/lampfield'
  return process.getuid?.() === 0 || existsSync(serviceDirectory)
    ? serviceDirectory
    : userDataDirectory()
}

/**
 * Returns the default data directory of a starting node. Its systemd unit is its own, so it also uses
 * a state directory that is still empty and has another name.
 */
export function defaultDataDirectoryAtStart(env: NodeJS.ProcessEnv): string {
  return findStateDirectoryOfNode(env) ?? stateDirectoriesOf(env)[0] ?? defaultDataDirectory()
}

export function userDataDirectory(): string {
  return join(homedir(), '.local/state/lampfield')
}

/** Returns the directories that `StateDirectory=` lists in the systemd unit of this process. */
export const stateDirectoriesOf = (env: NodeJS.ProcessEnv): string[] =>
  (env['STATE_DIRECTORY'] ?? '').split(':').filter(Boolean)

/** A command can run in the unit of another program, such as a backup, whose directories are no node's. */
function findStateDirectoryOfNode(env: NodeJS.ProcessEnv): string | undefined {
  const directories = stateDirectoriesOf(env)
  return (
    directories.find((directory) => existsSync(join(directory, 'store/FORMAT'))) ??
    directories.find((directory) => basename(directory) === 'lampfield')
  )
}
