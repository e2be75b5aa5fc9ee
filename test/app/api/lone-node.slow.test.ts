/** Tests what a node without other servers tells Prometheus and a browser. */
import { afterAll, beforeAll, expect, test } from 'vitest'
import { NodeWithApi } from '../../support/served-node.ts'
import { fetchWithToken } from '../../support/http-token.ts'

let served: NodeWithApi

beforeAll(async () => {
  served = await NodeWithApi.start('lone', [], {}, { clusterKey: 'a'.repeat(64) })
})
afterAll(() => served[Symbol.asyncDispose]())

test('the gauges of members and conditions have no series without labels', async () => {
  await served.node.until((node) => node.conditions().length === 0)

  const metrics = await (await fetchWithToken(`${served.url}/metrics`)).text()

  expect(metrics.match(/^lampfield_(member_\w+|condition) .*/gm)).toBeNull()
  expect(metrics).toMatch(/^lampfield_alarms 0$/m)
})

/** Reads the event stream up to the change of `lastKey`, and returns the changes with their IDs. */
async function readChanges(
  query: string,
  lastKey: string,
  headers: Record<string, string> = {},
): Promise<{ keys: string[]; lastEventId: string }> {
  const response = await fetchWithToken(`${served.url}/api/v1/events?types=change&${query}`, {
    headers,
  })
  let text = ''
  for await (const chunk of response.body!.pipeThrough(new TextDecoderStream())) {
    text += chunk
    if (text.includes(lastKey)) break
  }
  return {
    keys: text.match(/(?<="key":")[^"]+/g) ?? [],
    lastEventId: text.match(/(?<=^id: ).*/gm)!.at(-1)!,
  }
}

test.for(['past', 'lastEventId'])(
  'an EventSource with %s in its URL gets no event twice when it reconnects',
  async (parameter) => {
    const keyOf = (number: number): string => `Custom:${parameter}${number}`
    const change = (number: number): Promise<void> =>
      served.node.set('device_state', keyOf(number), 'INUSE')
    await change(1)
    const { lastEventId } = await readChanges('past=1', keyOf(1))
    const query = parameter === 'past' ? 'past=1' : `lastEventId=${lastEventId}`

    await change(2)
    const first = await readChanges(query, keyOf(2))
    await change(3)
    await change(4)
    const second = await readChanges(query, keyOf(4), { 'last-event-id': first.lastEventId })

    expect([...first.keys, ...second.keys]).toEqual([2, 3, 4].map(keyOf))
  },
)
