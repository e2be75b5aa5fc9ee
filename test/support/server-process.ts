/**
 * The child process behind `NodeProcess` in servers.ts. It runs a node, and evaluates the functions
 * that the test sends over IPC.
 */
import { once } from 'node:events'
import { setTimeout } from 'node:timers/promises'
import { runInThisContext } from 'node:vm'
import { createNode, type Node, type NodeEventMap, type NodeOptions } from '../../src/index.ts'
import './save-compile-cache.ts'

/** The first argument of each function that a test runs in the child process. */
export interface ProcessContext {
  readonly node: Node
  readonly events: readonly {
    readonly at: number
    readonly type: keyof NodeEventMap
    readonly detail: any
  }[]
  readonly warnings: readonly string[]
  /**
   * Starts measuring the work done in each turn of the event loop. Work is counted as `Map` reads
   * and writes, because processing any entry involves some of those.
   */
  countWork(): void
  /** Returns the work of the longest turn and of all turns since the last call, and resets both. */
  takeWork(): { readonly longest: number; readonly total: number }
}

export interface Task {
  readonly id: number
  readonly source: string
  readonly args: readonly unknown[]
  /** If true, the function is called repeatedly until it returns true. */
  readonly isCondition: boolean
}

const [options] = (await once(process, 'message')) as [NodeOptions]
const events: { at: number; type: keyof NodeEventMap; detail: unknown }[] = []
const warnings: string[] = []
const node = createNode({
  ...options,
  log: { error() {}, warn: (message) => void warnings.push(message), info() {}, debug() {} },
})
for (const type of ['change', 'entry', 'member', 'alarm'] as const) {
  node.addEventListener(type, ({ detail }) => void events.push({ at: Date.now(), type, detail }))
}

let work = { longest: 0, total: 0 }
function countWork(): void {
  let workInTurn = 0
  const endTurn = (): void => {
    work = { longest: Math.max(work.longest, workInTurn), total: work.total + workInTurn }
    workInTurn = 0
  }
  for (const name of ['get', 'set'] as const) {
    const method = Reflect.get(Map.prototype, name) as (...args: unknown[]) => unknown
    Reflect.set(Map.prototype, name, function (this: unknown, key: unknown, value: unknown) {
      if ((workInTurn += 1) === 1) setImmediate(endTurn)
      return method.call(this, key, value)
    })
  }
}

const context: ProcessContext = {
  node,
  events,
  warnings,
  countWork,
  takeWork() {
    const result = work
    work = { longest: 0, total: 0 }
    return result
  },
}
async function runTask({ id, source, args, isCondition }: Task): Promise<void> {
  try {
    const task = runInThisContext(`(${source})`) as (
      context: ProcessContext,
      ...args: readonly unknown[]
    ) => unknown
    let result = await task(context, ...args)
    for (; isCondition && result !== true; result = await task(context, ...args)) {
      await setTimeout(20)
    }
    process.send!({ id, result })
  } catch (error) {
    process.send!({ id, error: String(error) })
  }
}
process.on('message', (task: Task) => void runTask(task))
process.once('disconnect', () => process.exit())
await node.start({ waitForJoin: false })
process.send!({ id: 0 })
