/**
 * Collects the suspicions and deaths of healthy nodes. One accusation makes most of the cluster
 * suspect a member, so the reports about one member that follow each other count as one event.
 */
import type { Processor } from '../../../harness/emulation/scheduler.ts'
import { formatCount } from '../../../harness/experiment.ts'
import { formatFigure } from '../../../report/statistics.ts'

/** An accusation spreads without such a pause, even among overloaded hosts. */
const eventGapMs = 1000
/** How far back a delay can have caused a verdict: a silent neighbour is dead after this long. */
const causeWindowMs = 3000

type Status = 'suspect' | 'dead'

interface NamedHost {
  readonly name: string
  readonly host: Processor
}

interface VerdictReport {
  readonly observer: NamedHost
  readonly member: NamedHost
  readonly at: number
}

export interface FalseVerdict {
  readonly status: Status
  readonly member: string
  /** The first node that reached the verdict. */
  readonly accuser: string
  readonly observers: Set<string>
  readonly startedAt: number
  lastReportAt: number
  /** The longest task on the hosts of the accuser and the member, shortly before the verdict. */
  readonly longestTaskMs: number
  /** The same for the wait behind other tasks, which shows an overload by many short ones. */
  readonly longestWaitMs: number
}

export class FalseVerdicts {
  readonly all: FalseVerdict[] = []

  record(status: Status, { observer, member, at }: VerdictReport): void {
    const latest = this.all.findLast(
      (each) => each.status === status && each.member === member.name,
    )
    if (latest !== undefined && at < latest.lastReportAt + eventGapMs) {
      latest.observers.add(observer.name)
      latest.lastReportAt = at
      return
    }

    const hosts = [observer.host, member.host]
    const since = at - causeWindowMs
    this.all.push({
      status,
      member: member.name,
      accuser: observer.name,
      observers: new Set([observer.name]),
      startedAt: at,
      lastReportAt: at,
      longestTaskMs: Math.max(...hosts.map(({ taskPeaks }) => taskPeaks.since(since))),
      longestWaitMs: Math.max(...hosts.map(({ waitPeaks }) => waitPeaks.since(since))),
    })
  }
}

export function describeVerdict(verdict: FalseVerdict): string {
  const { status, member, accuser, observers, startedAt, longestTaskMs, longestWaitMs } = verdict
  const action = status === 'suspect' ? `suspected ${member}` : `declared ${member} dead`
  const followers = formatCount(observers.size - 1, 'other')

  return (
    `${accuser} ${action} ${formatFigure(startedAt / 1000)} s after the start, and ${followers} followed. ` +
    `On these two hosts, the longest task before that took ${formatFigure(longestTaskMs)} ms, ` +
    `and the longest wait behind other tasks ${formatFigure(longestWaitMs)} ms.`
  )
}
