/** A step that runs once in a deployment. */
import { defineChannel, isFiniteNumber, type Node } from 'lampfield'

export const migration = defineChannel({
  name: 'migration_7',
  value: isFiniteNumber,
  lasting: true,
})

export async function migrateOnce(
  node: Node,
  migrate: (leading: AbortSignal) => Promise<void>,
  signal?: AbortSignal,
) {
  const isDone = () => node.get(migration, 'done') !== undefined
  const task = node.lead(migration, { signal }, async (leading) => {
    if (isDone()) return
    await migrate(leading)
    await node.set(migration, 'done', Date.now())
  })
  await Promise.race([task, node.until(isDone, { signal })])
}
