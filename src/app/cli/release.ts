/** The installed release that this command belongs to, and whether a running node is behind it. */
import { readFileSync, realpathSync } from 'node:fs'
import { isAbsolute, join } from 'node:path'
import type { NodeInfo } from '../api/schemas.ts'
import { isBug } from '../../engine/basics/telemetry.ts'
import type { Symptom } from '../../engine/model/condition.ts'
import { installationRoot } from '../installation.ts'

export const { version } = JSON.parse(
  readFileSync(join(installationRoot, 'package.json'), 'utf8'),
) as {
  readonly version: string
}

/** The scripts with which a node can be started, relative to the installation. */
const entryPoints = ['dist/cli/main.js', 'src/app/cli/launcher.cjs']

/**
 * Reports a node on this machine whose files were replaced by an upgrade or a downgrade. A node from
 * another installation or in a container is not reported, because a restart would not change its
 * version. The command does this check, so that it also works for nodes of earlier releases.
 */
export function findPendingRestart(node: NodeInfo): Symptom[] {
  if (node.version === version || !runsThisInstallation(node.pid)) return []

  const message = `Lampfield ${version} is installed, but the node still runs ${node.version}.`
  return [{ kind: 'restart-pending', subject: 'version', message }]
}

/**
 * Whether the command line of a process names a script of this installation. A node in a container
 * reports a process ID that means another process here, or none. Always false without `/proc`.
 */
function runsThisInstallation(pid: number): boolean {
  const ownScripts = new Set(entryPoints.map((script) => join(installationRoot, script)))
  const words = tryRead(() => readFileSync(`/proc/${pid}/cmdline`, 'utf8')).split('\0')
  return words.some((word) => {
    const path = isAbsolute(word) ? word : `/proc/${pid}/cwd/${word}`
    return ownScripts.has(tryRead(() => realpathSync.native(path)))
  })
}

/** Returns the result of `read`, or an empty string if its path is missing or not accessible. */
function tryRead(read: () => string): string {
  try {
    return read()
  } catch (error) {
    if (isBug(error)) throw error
    return ''
  }
}
