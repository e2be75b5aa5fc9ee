/** Detects whether the Asterisk on this machine shares states through res_corosync. */
import { runAsteriskCommand } from '../../subprocess.ts'

/**
 * Whether Asterisk's res_corosync module is running and configured to share device or mailbox
 * states. Checking that the module is loaded would not be enough: with the sample configuration,
 * the module shares nothing but still runs wherever corosync is running, for example for Pacemaker.
 * If the module is not running, the console command does not exist and the result is false.
 */
export async function isCorosyncActive(timeoutMs?: number): Promise<boolean> {
  const config = await runAsteriskCommand('corosync show config', timeoutMs)
  return /Event Type: (device_state|mwi)\b/.test(config)
}
