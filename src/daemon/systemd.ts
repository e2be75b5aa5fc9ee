/** The unit of the service, and what a node tells systemd. */
import { spawn, spawnSync } from 'node:child_process'
import { fstatSync, realpathSync } from 'node:fs'
import { setTimeout } from 'node:timers/promises'
import { maxTimerDelayMs, type Log, type LogLevel } from '../cluster/environment.ts'

/**
 * Tells systemd that this process is `READY=1`, or still alive with `WATCHDOG=1`. Node.js has no
 * datagram sockets in the file system, so a program of systemd sends the message.
 */
export function notifySystemd(message: string, log: Log): void {
  if (process.env['NOTIFY_SOCKET'] === undefined) return
  spawn('systemd-notify', [message], { stdio: 'ignore' })
    .on('error', (error) => log.warn(`systemd-notify ${message} failed: ${error.message}`))
    .unref()
}

const syslogPriorities: Readonly<Record<LogLevel, number>> = {
  error: 3,
  warn: 4,
  info: 6,
  debug: 7,
}

/** Child processes inherit the variable, so only the device and inode in it identify the journal. */
export function isJournalStream(descriptor: number, env: NodeJS.ProcessEnv): boolean {
  if (env['JOURNAL_STREAM'] === undefined) return false
  const { dev, ino } = fstatSync(descriptor, { bigint: true })
  return env['JOURNAL_STREAM'] === `${dev}:${ino}`
}

/** journald takes a prefix such as `<4>` off each line, and uses it as the priority. */
export const withJournalPriority = (level: LogLevel, lines: string): string =>
  lines.replaceAll(/[^\n]+/g, `<${syslogPriorities[level]}>$&`)

const restartDelayMs = 10_000

/**
 * Waits before a service ends that could not start. systemd restarts it at once, which is right
 * only after a crash: a damaged store or a missing address will still be there.
 */
export async function delayRestart(): Promise<void> {
  if (process.env['NOTIFY_SOCKET'] === undefined) return
  // The node has stopped, so a signal can end the process.
  for (const signal of ['SIGTERM', 'SIGUSR2']) process.removeAllListeners(signal)
  await setTimeout(restartDelayMs)
}

/** Milliseconds between two signs of life that systemd asks for. Undefined: none are needed. */
export function watchdogIntervalMs(): number | undefined {
  const timeoutMicroseconds = Number(process.env['WATCHDOG_USEC'] ?? 0)
  return timeoutMicroseconds > 0 ? Math.min(timeoutMicroseconds / 2000, maxTimerDelayMs) : undefined
}

/**
 * Before version 246, `systemd-notify` can end before systemd has seen whose message it was. The
 * message is lost then, and systemd would end a healthy node.
 */
export function systemdLosesNotifications(): boolean {
  const [, version] =
    /^systemd (\d+)/.exec(spawnSync('systemctl', ['--version'], { encoding: 'utf8' }).stdout) ?? []
  return Number(version) < 246
}

/** A systemd unit that runs this program on this machine. */
export function formatSystemdUnit(user: string, config: string | undefined): string {
  // npx starts the program through a link in its cache.
  const formatCommand = (...words: readonly string[]): string =>
    [process.execPath, realpathSync(process.argv[1] ?? ''), ...words]
      .map((word) => `"${word.replaceAll('%', '%%').replaceAll('$', '$$$$')}"`)
      .join(' ')
  const startCommand = formatCommand('start', ...(config === undefined ? [] : ['--config', config]))
  const checkCommand = formatCommand('config', 'check', ...(config === undefined ? [] : [config]))
  return `# Install it as root:
#   useradd --system ${user} && mkdir -p /etc/lampfield && chown -R ${user} /etc/lampfield
#   lampfield systemd > /etc/systemd/system/lampfield.service
#   systemctl daemon-reload && systemctl enable --now lampfield

[Unit]
Description=Lampfield shares device states between PBX servers
After=network-online.target
Wants=network-online.target
StartLimitIntervalSec=0

[Service]
${systemdLosesNotifications() ? 'Type=simple' : 'Type=notify\nWatchdogSec=30'}
NotifyAccess=all
ExecStart=${startCommand}
# Not every system has a program named kill.
ExecReload=/bin/sh -c 'kill -HUP $MAINPID'
# A signal has no result. This makes the reload fail if the node refuses the file.
ExecReload=${checkCommand}
User=${user}
StateDirectory=lampfield
StateDirectoryMode=0700
Restart=always
RestartSec=100ms
# The configuration is wrong.
RestartPreventExitStatus=2
# The other servers keep the lamps of a node that restarts.
RestartKillSignal=SIGUSR2
KillMode=mixed
TimeoutStopSec=15

NoNewPrivileges=yes
CapabilityBoundingSet=
ProtectSystem=strict
ProtectHome=read-only
PrivateTmp=yes
PrivateDevices=yes
ProtectKernelTunables=yes
ProtectControlGroups=yes
RestrictAddressFamilies=AF_UNIX AF_INET AF_INET6 AF_NETLINK

[Install]
WantedBy=multi-user.target
`
}
