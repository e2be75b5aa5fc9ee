/**
 * Lists the child processes that are still running when a test times out, which the error omits.
 */
import { spawnSync } from 'node:child_process'
import { beforeEach } from 'vitest'

/**
 * Returns a `ps` line, with the kernel wait channel, for each leaf of this process's tree, newest
 * first.
 */
function runningProcesses(): string[] {
  const columns = 'pid,ppid,etime,time,stat,wchan:24,args'
  const ps = spawnSync('ps', ['-ewwo', columns, '--sort=-start_time'], { encoding: 'utf8' })
  if (ps.status !== 0) return []

  const rows = ps.stdout.split('\n').map((line) => {
    const [pid, parent, ...fields] = line.trim().split(/ +/)
    return { pid: Number(pid), parent: Number(parent), text: fields.join(' ') }
  })
  const leavesBelow = (pid: number): string[] =>
    rows
      .filter((row) => row.parent === pid && row.pid !== ps.pid)
      .flatMap((child) => {
        const leaves = leavesBelow(child.pid)
        return leaves.length > 0 ? leaves : [child.text]
      })
  return leavesBelow(process.pid)
}

beforeEach(({ task, signal }) => {
  signal.addEventListener('abort', () => {
    const processes = runningProcesses()
    for (const line of processes) process.stderr.write(`Still running: ${line}\n`)
    // Store the list in the test result, so that `.ci/run` can repeat it in its final summary.
    Object.assign(task.meta, { processes })
  })
})
