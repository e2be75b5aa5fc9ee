/** Starts and stops the node through systemd, or asks the administrator to do it. */
import { CommandError } from '../../command-error.ts'
import type { Output } from '../../terminal.ts'
import { runProgram, type ProgramResult } from '../programs.ts'

/** systemd itself waits for 90 seconds. */
const systemctlTimeoutMs = 100_000
const unitNotFound = 5

export class NodeService {
  /** Who starts and stops the node. The first command shows it. */
  manager: 'unknown' | 'systemd' | 'administrator' = 'unknown'

  constructor(readonly stdout: Output) {}

  async control(verb: 'start' | 'stop' | 'restart'): Promise<void> {
    const result = await runProgram('systemctl', [verb, 'lampfield'], systemctlTimeoutMs)
    if (lacksUnit(result)) {
      this.manager = 'administrator'
      this.stdout.write(
        `systemd does not run the node. Please ${verb} the node yourself, within a minute.\n`,
      )
      return
    }

    this.manager = 'systemd'
    if (result.kind === 'exited' && result.code === 0) return
    const remedy = 'This command shows the reason: journalctl --unit lampfield --lines 20'
    throw new CommandError(`"systemctl ${verb} lampfield" failed. ${remedy}`)
  }
}

function lacksUnit(result: ProgramResult): boolean {
  if (result.kind !== 'exited') return result.kind === 'not-started'
  const lacksSystemd = /not been booted with systemd|connect to .*bus/i.test(result.output)
  return lacksSystemd || result.code === unitNotFound
}
