/** Notes which processes still run when a test times out, because its error does not say. */
import { spawnSync } from 'node:child_process'
import { beforeEach } from 'vitest'

/** The deepest descendants of this process and where they wait, the newest branch first. */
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
    // `.ci/run` repeats them in its last lines.
    Object.assign(task.meta, { processes })
  })
})
