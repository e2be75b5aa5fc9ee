/**
 * Entry point of the child process that runs one experiment. It sends progress and samples to the parent
 * (`job.ts`) over IPC.
 */
import { inspect } from 'node:util'
import { prepareNamespaces } from './harness/namespace-host.ts'
import { MeasurementError, usesNamespaces, type Row } from './harness/experiment.ts'
import type { Job, JobEvent, JobOutcome } from './job.ts'
import { products } from './products.ts'
import { findExperiment } from './suites.ts'

function send(message: JobEvent | JobOutcome): void {
  process.send!(message)
}

function leaveOut(what: string, reason: string): void {
  send({ kind: 'left out', what, reason })
}

function beginRow(row: string): Row {
  send({ kind: 'begin', row })
  let hasSamples = false

  return {
    add(measure, ...samples) {
      hasSamples = true
      send({ kind: 'samples', row, measure, samples })
    },

    async attempt(work) {
      try {
        await work()
      } catch (error) {
        if (!(error instanceof MeasurementError)) throw error
        leaveOut(hasSamples ? `a part of the row "${row}"` : row, error.message)
      }
    },
  }
}

async function run(job: Job): Promise<void> {
  const experiment = findExperiment(job.experiment)
  if (usesNamespaces(experiment)) prepareNamespaces()

  await experiment.run({
    lampfield: job.lampfield,
    ownLampfield: job.ownLampfield,
    isBaseline: job.isBaseline,
    products: new Map(job.products.map((name) => [name, products[name]!])),
    sizes: job.sizes,
    beginRow,
    leaveOut,
    remark: (sentence) => send({ kind: 'remark', sentence }),
    drawTimeline: (timeline) => send({ kind: 'timeline', timeline }),
  })
  send({ kind: 'done' })
}

function fail(error: unknown): void {
  send({
    kind: 'failed',
    reason: error instanceof MeasurementError ? error.message : inspect(error),
  })
}

process.once('message', (job: Job) => void run(job).catch(fail))
process.on('disconnect', () => process.exit())

// Ignore unhandled `MeasurementError`s. When a participant fails, every pending wait for it is
// rejected, and the experiment already reports the one that it was awaiting.
process.on('unhandledRejection', (error) => {
  if (!(error instanceof MeasurementError)) fail(error)
})
