/** Joins the cluster of the example `cron.ts`, without a vote. */
import { createNode, defineChannel, isFiniteNumber } from 'lampfield'

const runs = defineChannel({ name: 'runs', value: isFiniteNumber, lasting: true })
await createNode({ cluster: 'reports', channels: [{ channel: runs, publish: false }] }).start()
