import { expect, test } from 'vitest'
import { NodeWithApi, skipSearchForServers } from '../../support/served-node.ts'

skipSearchForServers()

test('a client notices a restart of the daemon, although it has not received an event yet', async () => {
  await using served = await NodeWithApi.start('before')
  const abortController = new AbortController()
  const subscription = {
    pattern: 'idle',
    types: ['change'],
    signal: abortController.signal,
  } as const
  const events = served.client.followEvents(
    () => subscription,
    () => {},
  )
  const firstEvent = events.next()
  await expect.poll(async () => (await served.client.request('getStats'))['event_streams']).toBe(1)

  await served.server.stop()
  expect((await firstEvent).value).toEqual({ type: 'end' })
  await using restarted = await NodeWithApi.start('after', [served], {
    dataDirectory: served.directory,
  })
  expect((await events.next()).value).toEqual({ type: 'reset' })
  expect((await served.client.request('getNode')).name).toBe(restarted.node.name)
  abortController.abort()
})
