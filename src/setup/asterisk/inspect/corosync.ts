/** Detects whether the Asterisk on this machine shares states through res_corosync. */
import { runAsteriskCommand } from '../../subprocess.ts'

/**
 * The console command exists only while the module runs. With the sample configuration, the module
 * also runs wherever corosync does (for Pacemaker, for example), but it then shares no states.
 */
export async function isCorosyncActive(timeoutMs?: number): Promise<boolean> {
  const config = await runAsteriskCommand('corosync show config', timeoutMs)
  return /Event Type: (device_state|mwi)\b/.test(config)
}
