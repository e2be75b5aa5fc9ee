/** What the suite `large-clusters` does with an emulated cluster. All times here are emulated. */
import { setTimeout as sleep } from 'node:timers/promises'
import { timerCycleMs } from '../../../harness/measures.ts'
import { range } from '../../../harness/numbers.ts'
import { formatCount, minQuotedSamples, type Bench, type Row } from '../../../harness/experiment.ts'
import { costColumns } from '../../cost/simultaneous-start.ts'
import { describeVerdict } from './false-verdicts.ts'
import type { Servers } from './servers.ts'

const startWithinMs = 1000
/** The time in which the syncs that follow new connections end. */
const calmMs = 2000
const samples = { idle: 3, changes: 100, bursts: minQuotedSamples }
/**
 * The length of the longer partition. It shows how a cluster heals once the isolated node has missed
 * a heartbeat, so a cluster with a longer heartbeat interval skips it.
 */
const outageMs = 6500

/** An overloaded cluster can have hundreds of false verdicts. */
const maxDescribedVerdicts = 5

const heartbeatMsOf = ({ nodes }: Scenario): number => 1000 * Math.max(1, nodes / 10)

export interface Scenario {
  readonly nodes: number
  readonly keys: number
  /** How often each fault is repeated. Without faults, only the start is measured. */
  readonly faults: number
  /** Whether the run only checks the slowdown, and so ends after the cost of a change. */
  readonly isCalibration: boolean
}

type Columns = Pick<Row, 'add'>
type Output = Columns & Pick<Bench, 'remark'>

export async function runScenario(servers: Servers, scenario: Scenario, row: Output) {
  try {
    await measureStart(servers, scenario, row)
    if (scenario.faults === 0 && !scenario.isCalibration) return

    await measureCosts(servers, scenario, row)
    if (scenario.isCalibration) return

    for (const round of range(samples.bursts)) {
      const state = round % 2 === 0 ? 'RINGING' : 'INUSE'
      for (const server of servers.all) server.write('PJSIP', scenario.keys, state)
      row.add('burst (ms)', await servers.timeAgreement())
      await sleep(500)
    }

    for (const round of range(scenario.faults)) {
      await measurePartitions(servers, scenario, round, row)
      await measureRestart(servers, scenario, row)
    }
  } finally {
    if (!scenario.isCalibration) reportFalseVerdicts(servers, row)
  }
}

function reportFalseVerdicts({ falseVerdicts, longestTaskMs }: Servers, row: Output): void {
  const suspicions = falseVerdicts.all.filter(({ status }) => status === 'suspect')
  const deaths = falseVerdicts.all.filter(({ status }) => status === 'dead')
  row.add('false suspicions', suspicions.length)
  row.add('false deaths', deaths.length)
  row.add('longest task (ms)', longestTaskMs)

  const verdicts = [...deaths, ...suspicions]
  for (const verdict of verdicts.slice(0, maxDescribedVerdicts)) {
    row.remark(describeVerdict(verdict))
  }

  const restCount = verdicts.length - maxDescribedVerdicts
  if (restCount > 0) row.remark(`the table counts ${formatCount(restCount, 'further event')}.`)
}

async function measureStart(servers: Servers, { nodes, keys }: Scenario, row: Columns) {
  const startedAt = performance.now()
  for (const index of range(nodes)) {
    servers.start(index + 1).write('PJSIP', keys, 'INUSE')
    await sleep(startWithinMs / nodes)
  }

  const secondsSinceStart = (): number => (performance.now() - startedAt) / 1000
  async function measureMesh(): Promise<void> {
    await servers.timeAgreement()
    await servers.untilFullMesh()
    row.add(costColumns.start, secondsSinceStart())
    row.add(costColumns.startCpu, servers.busyMs / 1000)
  }

  const [readySeconds] = await Promise.all([
    servers.untilReady().then(secondsSinceStart),
    measureMesh(),
  ])
  row.add('start until all are ready (s)', readySeconds)
  await settle(servers)
}

/**
 * Measures an idle node, and then single changes. Each period is a whole number of heartbeat
 * intervals, because nodes that started together send their heartbeats together.
 */
async function measureCosts(servers: Servers, scenario: Scenario, row: Columns) {
  const heartbeatMs = heartbeatMsOf(scenario)
  const periodMs = heartbeatMs * Math.ceil(3000 / heartbeatMs)

  const idleShares: number[] = []
  while (idleShares.length < samples.idle) {
    const busyBeforeMs = servers.busyMs
    await sleep(periodMs)
    idleShares.push((servers.busyMs - busyBeforeMs) / periodMs)
  }
  row.add(costColumns.idleCpu, ...idleShares.map((share) => 100 * share))

  const startedAt = performance.now()
  const busyBeforeMs = servers.busyMs
  const timesMs: number[] = []
  for (const index of range(samples.changes)) {
    const pause = sleep(periodMs / samples.changes)
    servers.all[0]!.write('Custom', 1, index % 2 === 0 ? 'INUSE' : 'NOT_INUSE')
    timesMs.push(await servers.timeAgreement())
    await pause
  }

  const idleMs = Math.min(...idleShares) * (performance.now() - startedAt)
  const changesMs = servers.busyMs - busyBeforeMs - idleMs
  row.add(costColumns.changeCpu, (1000 * changesMs) / samples.changes)
  row.add('single change (ms)', ...timesMs)
}

async function measurePartitions(
  servers: Servers,
  scenario: Scenario,
  round: number,
  row: Columns,
) {
  row.add('silent host detected (ms)', await isolateHost(servers, scenario, `Partition${round}`))
  await sleep((timerCycleMs * (round + Math.random())) / scenario.faults)
  row.add('after a partition (ms)', await timeHealing(servers))
  if (heartbeatMsOf(scenario) >= outageMs) return

  const outage = sleep(outageMs)
  await isolateHost(servers, scenario, `Outage${round}`)
  await outage
  row.add(`after an outage of ${outageMs / 1000} s (ms)`, await timeHealing(servers))
}

/**
 * Isolates the last host, and returns the time until the others have dropped its states. Both sides
 * then write a new group of keys.
 */
async function isolateHost(servers: Servers, { keys }: Scenario, group: string): Promise<number> {
  const others = servers.all
  const isolated = others.pop()!

  isolated.isFaulty = true
  isolated.host.isIsolated = true
  const detectedMs = await servers.timeAgreement(others)

  for (const server of [others[0]!, isolated]) server.write(group, keys, 'BUSY')
  await servers.timeAgreement(others)
  return detectedMs
}

async function timeHealing(servers: Servers): Promise<number> {
  servers.all.at(-1)!.host.isIsolated = false
  const elapsedMs = await servers.timeAgreement()
  await settle(servers)
  return elapsedMs
}

async function measureRestart(servers: Servers, { nodes, keys }: Scenario, row: Columns) {
  servers.kill(servers.all.at(-1)!)
  row.add('after a crash (ms)', await servers.timeAgreement())
  await sleep(1000)

  servers.start(nodes).write('PJSIP', keys, 'INUSE')
  row.add('a node joins (ms)', await servers.timeAgreement())
  await settle(servers)
}

/** Ends at a random moment, so that the next fault is not in step with a timer. */
async function settle(servers: Servers): Promise<void> {
  await servers.untilSettled()
  await sleep(calmMs + Math.random() * timerCycleMs)
}
