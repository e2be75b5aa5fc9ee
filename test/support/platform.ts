import { isWindows } from '../../src/app/user-io/platform.ts'

/** Exits with one line on Windows, which lacks the shell, signals and file modes that tests use. */
export function assertPlatformIsSupported(): void {
  if (!isWindows()) return

  process.stderr.write('The tests need Linux, macOS or WSL.\n')
  process.exit(1)
}
