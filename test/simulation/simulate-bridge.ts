/** Runs random histories of the bridge. `npm run simulate -- bridge --help` lists the options. */
import { BridgeFingerprint } from './bridge-fingerprint.ts'
import { simulateBridge } from './generators/bridge.ts'
import { createHistoryCommand, runHistories, type HistoryFlags } from './run-histories.ts'

const description = 'Runs random histories of servers with a scripted Asterisk.'
const command = createHistoryCommand('simulate -- bridge', description).parse()
const [count, firstSeed] = command.processedArgs as [number, number]
const values = command.opts<HistoryFlags>()
const run = {
  firstSeed,
  count,
  stopsAtFailure: values.first,
  hasOwnOutput: values.verbose || values.hash || values.trace,
  commandOf: (seed: number) => `npm run simulate -- bridge 1 ${seed}`,
}
await runHistories(run, async (seed) => {
  const fingerprint = values.hash || values.trace ? new BridgeFingerprint() : undefined
  const onEffect = (effect: string): void => {
    const line = fingerprint?.add(effect)
    if (values.trace) process.stdout.write(`${line}\n`)
  }
  await simulateBridge(seed, { isVerbose: values.verbose, onEffect }).finally(() => {
    if (fingerprint !== undefined) process.stdout.write(`seed ${seed}: ${fingerprint.digest()}\n`)
  })
})
