/** What the suites with real Asterisk servers have in common. */
import { relative } from 'node:path'
import { hasPrerequisites } from '../../test/support/machine.ts'
import { hasAsterisk } from '../../test/support/pbx/debian.ts'
import { plainAsterisk } from '../../test/support/pbx/plain-asterisk.ts'
import type { PbxServer } from '../../test/support/pbx/server.ts'
import { executableOf } from './build.ts'

export const asteriskRequirement =
  'it needs root, and the Debian with Asterisk that "npm run test:asterisk" downloads once'

/** The namespaces of a suite have no route to Debian's mirrors, so the system must exist. */
export function canRunAsterisk(): boolean {
  return hasPrerequisites('root') && hasAsterisk(plainAsterisk.suite)
}

/** Connects each Asterisk to a node of the build that is measured. */
export async function setUpLampfield(
  servers: readonly PbxServer[],
  library: string,
): Promise<void> {
  const executable = `/srv/${relative('.', executableOf(library))}`
  for (const server of servers) {
    await server.write('/usr/local/bin/lampfield', `#!/bin/sh\nexec node ${executable} "$@"\n`)
    await server.run('lampfield asterisk setup --yes')
  }
}

/** It does not wait for the response. */
export function setState({ manager }: PbxServer, device: string, state: string): void {
  void manager.action('Setvar', { Variable: `DEVICE_STATE(${device})`, Value: state })
}
