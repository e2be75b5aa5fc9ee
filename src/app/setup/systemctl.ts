/** Queries and controls the node's systemd unit, for the commands that need to restart the node. */
import { CommandError } from '../user-io/command-error.ts'
import { runProgram, type ProgramResult } from './subprocess.ts'

/**
 * Timeout for a `systemctl` call, slightly longer than the 90 seconds that systemd itself waits for
 * a unit.
 */
const systemctlTimeoutMs = 100_000
const unitNotFoundExitCode = 5

export type UnitVerb = 'start' | 'stop' | 'restart'

const systemctl = (...args: readonly string[]): Promise<ProgramResult> =>
  runProgram('systemctl', [...args, 'lampfield'], systemctlTimeoutMs)

/**
 * Starts, stops or restarts the `lampfield` unit. Resolves with false if the unit or systemd does
 * not exist, and throws on any other failure.
 */
export async function controlUnit(verb: UnitVerb): Promise<boolean> {
  const result = await systemctl(verb)
  if (lacksUnit(result)) return false
  if (result.kind === 'exited' && result.code === 0) return true

  const remedy = 'This command shows the reason: journalctl --unit lampfield --lines 20'
  throw new CommandError(`"systemctl ${verb} lampfield" failed. ${remedy}`)
}

/**
 * Returns whether the `lampfield` unit is installed, and its process ID, which is 0 unless the unit
 * is running.
 */
export async function readUnit(): Promise<{ isLoaded: boolean; pid: number }> {
  const result = await systemctl('show', '--property=LoadState,MainPID')
  const output = result.kind === 'exited' ? result.output : ''
  const [, pid = 0] = /MainPID=(\d+)/.exec(output) ?? []
  return { isLoaded: output.includes('LoadState=loaded'), pid: Number(pid) }
}

function lacksUnit(result: ProgramResult): boolean {
  if (result.kind !== 'exited') return result.kind === 'not-started'
  const lacksSystemd = /not been booted with systemd|connect to .*bus/i.test(result.output)
  return lacksSystemd || result.code === unitNotFoundExitCode
}
