/**
 * Reads the kernel's CPU counters for this process, and the traffic and TCP counters for its
 * network namespace.
 */
import { readFileSync } from 'node:fs'
import { sum } from '../numbers.ts'
import { now } from '../time.ts'

export interface KernelUsage {
  readonly at: number
  readonly cpuMs: number
  /** Total bytes sent on all network interfaces, including protocol headers. */
  readonly sentBytes: number
  readonly acceptedConnections: number
}

/** Index of the "transmit bytes" column in `/proc/net/dev`, not counting the interface name. */
const sentBytesColumn = 8

export function readUsage(): KernelUsage {
  const { user, system } = process.cpuUsage()
  const interfaces = readRows('/proc/net/dev', /(?<=:).+/g)
  const [names = [], values = []] = readRows('/proc/net/snmp', /(?<=^Tcp:).+/gm)

  return {
    at: now(),
    cpuMs: (user + system) / 1000,
    sentBytes: sum(interfaces.map((columns) => Number(columns[sentBytesColumn]))),
    acceptedConnections: Number(values[names.indexOf('PassiveOpens')]),
  }
}

function readRows(file: string, row: RegExp): string[][] {
  const lines = readFileSync(file, 'latin1').match(row) ?? []
  return lines.map((line) => line.trim().split(/\s+/))
}
