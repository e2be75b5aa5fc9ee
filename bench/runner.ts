/**
 * Runs one suite once, in a process of its own, and reports to `main.ts`. So Ctrl-C need not wait
 * for the suite.
 */
import { prepareNamespaces } from './harness/host.ts'
import { products } from './products.ts'
import type { Question } from './harness/suite.ts'
import { suites } from './suites.ts'

export interface Job {
  readonly suite: string
  readonly lampfield: string
  readonly products: readonly string[]
  readonly question: Question
}

export type Report =
  | {
      readonly is: 'samples'
      readonly measure: string
      readonly row: string
      readonly samples: readonly number[]
    }
  | { readonly is: 'progress'; readonly text: string }
  | { readonly is: 'plot'; readonly svg: string }
  | { readonly is: 'left out'; readonly what: string; readonly reason: string }
  | { readonly is: 'end'; readonly error?: string }

const report = (what: Report): void => void process.send!(what)

async function run(job: Job): Promise<void> {
  const suite = suites[job.suite]!
  if (suite.network === undefined) prepareNamespaces()
  await suite.run({
    lampfield: job.lampfield,
    products: job.products.map((name) => [name, products[name]!]),
    question: job.question,
    add: (measure, row, ...samples) => report({ is: 'samples', measure, row, samples }),
    progress: (text) => report({ is: 'progress', text }),
    draw: (svg) => report({ is: 'plot', svg }),
    leaveOut: (what, reason) => report({ is: 'left out', what, reason }),
  })
}

// When a participant fails, all waits for it are rejected. The first one is reported.
process.on('unhandledRejection', () => {})
process.on('disconnect', () => process.exit())
process.once('message', (job: Job) => {
  run(job).then(
    () => report({ is: 'end' }),
    (error: Error) => report({ is: 'end', error: error.message }),
  )
})
