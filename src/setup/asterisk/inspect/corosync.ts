/** Detects whether the Asterisk on this machine shares states through res_corosync. */
import { runAsteriskCommand } from '../../subprocess.ts'

/**
 * Whether res_corosync is running and configured to share device or mailbox states. A loaded module
 * is not enough: with the sample configuration it runs wherever corosync does (for Pacemaker, for
 * example) without sharing any states. The console command only exists while the module runs.
 */
export async function isCorosyncActive(timeoutMs?: number): Promise<boolean> {
  const config = await runAsteriskCommand('corosync show config', timeoutMs)
  return /Event Type: (device_state|mwi)\b/.test(config)
}
