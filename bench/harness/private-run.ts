import { execFileSync } from 'node:child_process'

/**
 * Gives the current mount namespace an empty `/run`, for programs whose files have a fixed path
 * there. If `keptDirectory` is below `/run`, it stays at its path.
 */
export function mountPrivateRun(keptDirectory: string): void {
  // The shell can still reach its working directory as `.` when the path to it is hidden.
  const script = `kept=$(pwd -P)
    mount -t tmpfs none /run
    case $kept in /run/*) mkdir -p "$kept"; mount --no-canonicalize --rbind . "$kept" ;; esac`
  execFileSync('sh', ['-ec', script], { cwd: keptDirectory })
}
