/**
 * Unpacks the Debian systems that the selected test files need, before the tier starts. That takes
 * minutes on a fresh machine, which must not count towards the time limit of a test.
 */
import { spawnSync } from 'node:child_process'
import type { TestProject } from 'vitest/node'
import {
  asteriskSuite,
  debianRoot,
  debianWithAsterisk,
  debianWithBuildTools,
} from './pbx/debian-roots.ts'

export async function setup({ vitest }: TestProject): Promise<void> {
  // Without these, the tests say themselves why they are skipped.
  if (process.getuid?.() !== 0 || spawnSync('which', ['mmdebstrap']).status !== 0) return

  const files = vitest.state.getPaths().filter((path) => path.endsWith('.system.test.ts'))
  const isSelected = (part: string): boolean => files.some((path) => path.includes(part))

  const testsPackages = isSelected('/test/packaging/')
  if (testsPackages) await debianRoot('bookworm')
  if (isSelected('/test/packaging/build.')) await debianWithBuildTools()

  const testsAsterisk = isSelected('/test/pbx/asterisk/') && !('ASTERISK_ROOT' in process.env)
  if (testsPackages || testsAsterisk) {
    // The tests of the package and of FreePBX always use Debian 11.
    for (const suite of ['bullseye', asteriskSuite]) await debianWithAsterisk(suite)
  }
}
