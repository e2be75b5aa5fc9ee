/**
 * Entry point of the process that emulates one cluster. It takes an `Emulation` as JSON in its
 * argument, and sends each `Report` over IPC.
 */
import { replaceNodeApis } from '../../../harness/emulation/node-apis.ts'
import { Processor, Scheduler } from '../../../harness/emulation/scheduler.ts'
import { createTaskMeter } from '../../../harness/emulation/task-meter.ts'
import { importLibrary } from '../../../harness/library.ts'
import { MeasurementError } from '../../../harness/experiment.ts'
import { runScenario, type Scenario } from './scenario.ts'
import { Servers } from './servers.ts'

export interface Emulation extends Scenario {
  readonly lampfield: string
  readonly slowdown: number
}

export type Report =
  | { readonly kind: 'samples'; readonly measure: string; readonly samples: readonly number[] }
  | { readonly kind: 'remark'; readonly sentence: string }
  | { readonly kind: 'failed'; readonly reason: string }
  | { readonly kind: 'done' }

const emulation = JSON.parse(process.argv[2]!) as Emulation
const scheduler = new Scheduler(createTaskMeter())
replaceNodeApis(scheduler)
const servers = new Servers(await importLibrary(emulation.lampfield), scheduler, emulation.slowdown)

function send(report: Report): void {
  process.send!(report)
}

async function observe(): Promise<void> {
  try {
    await runScenario(servers, emulation, {
      add: (measure, ...samples) => send({ kind: 'samples', measure, samples }),
      remark: (sentence) => send({ kind: 'remark', sentence }),
    })
    send({ kind: 'done' })
  } catch (error) {
    if (!(error instanceof MeasurementError)) throw error
    send({ kind: 'failed', reason: error.message })
  }
}

process.on('disconnect', () => process.exit())
new Processor(scheduler, 0).enqueue(() => void observe())
await scheduler.run()
