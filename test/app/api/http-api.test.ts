import { execFileSync } from 'node:child_process'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { request } from 'node:http'
import { join } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { Check } from 'typebox/schema'
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest'
import { wasFound } from '../../../src/app/api/client/fallbacks.ts'
import { sleep, systemClock, type Clock } from '../../../src/engine/basics/clock.ts'
import { ApiClient } from '../../../src/app/api/client/client.ts'
import { controlSocketPath } from '../../../src/app/api/client/control-socket.ts'
import { hasPrerequisites } from '../../support/machine.ts'
import { NodeWithApi } from '../../support/served-node.ts'
import { fetchWithToken, tokenHeader } from '../../support/http-token.ts'
import { addServers, startVirtualCluster } from '../../support/virtual-cluster.ts'
import { waitUntilAllAlive } from '../../support/virtual-wait.ts'

let alpha: NodeWithApi
let beta: NodeWithApi
beforeAll(async () => {
  alpha = await NodeWithApi.start('alpha', [], { asterisk: () => ({ problems: [] }) })
  beta = await NodeWithApi.start('beta', [alpha])
})
afterAll(async () => {
  await beta[Symbol.asyncDispose]()
  await alpha[Symbol.asyncDispose]()
})

const fetchApi = (path: string, init?: RequestInit): Promise<Response> =>
  fetchWithToken(`${alpha.url}/api/v1${path}`, init)

/**
 * Returns the status code of a GET request with the given headers. Uses `node:http`, because
 * `fetch` does not let the caller set Host or Origin.
 */
const fetchStatus = (headers: Record<string, string>, path = '/api/v1/node'): Promise<number> =>
  new Promise((resolve) =>
    request(alpha.url + path, { headers }, (response) =>
      resolve(response.resume().statusCode!),
    ).end(),
  )

/** Reads a stream of server-sent events until `text` appears, and returns everything received. */
async function readEventsUntil(
  text: string,
  path: string,
  headers: Record<string, string> = {},
): Promise<string> {
  const controller = new AbortController()
  const response = await fetchApi(path, { headers, signal: controller.signal })
  let received = ''
  for await (const part of response.body!) {
    received += Buffer.from(part).toString()
    if (received.includes(text)) break
  }
  controller.abort()
  return received
}

describe('the HTTP API', () => {
  test("shares states in the format of Asterisk's REST interface", async () => {
    expect(
      (await fetchApi('/deviceStates/PJSIP%2Falice?deviceState=inuse', { method: 'PUT' })).status,
    ).toBe(204)
    const body = new URLSearchParams({ oldMessages: '1', newMessages: '2' })
    expect((await fetchApi('/mailboxes/100@default', { method: 'PUT', body })).status).toBe(204)
    await beta.node.until((node) => node.get('mwi', '100@default'))
    expect(await beta.client.request('getDeviceState', { key: 'PJSIP/alice' })).toEqual({
      name: 'PJSIP/alice',
      state: 'INUSE',
    })
    expect(await beta.client.request('listMailboxes')).toEqual([
      { name: '100@default', old_messages: 1, new_messages: 2 },
    ])
    const [hint] = await beta.client.request('listHints')
    expect(hint).toMatchObject({ extension: '1234@default', state: 'InUse', code: 1 })
    expect(await wasFound(beta.client.request('unsetDeviceState', { key: 'PJSIP/alice' }))).toBe(
      false,
    )
    expect(await wasFound(alpha.client.request('unsetDeviceState', { key: 'PJSIP/alice' }))).toBe(
      true,
    )
  })

  test('tells a dialplan which servers have a phone', async () => {
    const where = async (device: string): Promise<string> =>
      (await fetchWithToken(`${alpha.url}/where/${device}`)).text()
    expect(await where('PJSIP/300')).toBe('none')
    await beta.node.set('device_state', 'PJSIP/300', 'INUSE')
    await alpha.node.set('device_state', 'PJSIP/300', 'UNAVAILABLE')
    await expect.poll(() => where('PJSIP/300')).toBe('beta')
    await using site = await NodeWithApi.start('Site 3, "new"', [alpha, beta])
    await site.node.set('device_state', 'PJSIP/300', 'NOT_INUSE')
    await expect.poll(() => where('PJSIP%2F300')).toBe('Site_3___new_,beta')
    await alpha.node.set('device_state', 'PJSIP/300', 'NOT_INUSE')
    expect(await where('PJSIP/300')).toBe('alpha,Site_3___new_,beta')
    const locations = (await (await fetchApi('/where/PJSIP%2F300')).json()) as unknown[]
    expect(locations[1]).toEqual({
      entity: site.node.entity,
      name: 'Site 3, "new"',
      state: 'NOT_INUSE',
      since: expect.any(Number),
    })
    await Promise.all([alpha, beta].map(({ node }) => node.unset('device_state', 'PJSIP/300')))
  })

  test('has the current metadata of other servers', async () => {
    let asterisk = 'connected'
    beta.node.introduce(() => ({ page: 'https://beta.example/', asterisk }))
    const metadataOfBeta = (): unknown =>
      alpha.node.members().find(({ name }) => name === 'beta')?.facts
    await expect.poll(metadataOfBeta).toEqual({ page: 'https://beta.example/', asterisk })
    asterisk = 'silent'
    await expect.poll(metadataOfBeta).toEqual({ page: 'https://beta.example/', asterisk })
  })

  test('answers each GET as its OpenAPI description says', async () => {
    await alpha.node.set('device_state', 'Custom:door', 'RINGING')
    await alpha.node.set('mwi', '7@default', { newMessages: 0, oldMessages: 0 })
    await alpha.node.set('shared_db', 'desk/7', '5001')
    const { paths } = (await (await fetchApi('/openapi.json')).json()) as {
      paths: Record<string, Record<string, any>>
    }
    expect(Object.keys(paths)).toContain('/api/v1/deviceStates/{name}')
    for (const [path, { get }] of Object.entries(paths)) {
      if (get === undefined) continue
      // Clients generated from the OpenAPI description demand every required parameter and refuse
      // paths that it does not list. A GET must therefore require nothing but the name in its path.
      const required = (get.parameters ?? [])
        .filter((parameter: any) => parameter.required)
        .map(({ name }: any) => name)
      expect(required, path).toEqual(path.includes('{name}') ? ['name'] : [])
      if (path.endsWith('/events') || path === '/metrics') continue
      const names = { mailboxes: '7@default', db: 'desk/7', channels: 'mwi' }
      const [, name = 'Custom:door'] =
        Object.entries(names).find(([route]) => path.includes(`/${route}/`)) ?? []
      const response = await fetchWithToken(alpha.url + path.replace('{name}', name))
      expect(response.status, path).toBe(200)
      const [type = ''] = response.headers.get('content-type')!.split(';')
      const responseBody = type.endsWith('json') ? await response.json() : await response.text()
      expect(Check(get.responses[200].content[type].schema, responseBody), path).toBe(true)
    }
  })

  test('accepts the request body of its OpenAPI description, for a mailbox without context', async () => {
    const { paths } = (await (await fetchApi('/openapi.json')).json()) as {
      paths: Record<string, Record<string, any>>
    }
    const { requestBody } = paths['/api/v1/mailboxes/{name}']!['put']!
    const value = { oldMessages: 1, newMessages: 4 }
    expect(Check(requestBody.content['application/json'].schema, value)).toBe(true)
    expect(requestBody.required).toBe(false)
    const body = JSON.stringify(value)
    expect(
      (
        await fetchApi('/mailboxes/777', {
          method: 'PUT',
          body,
          headers: { 'content-type': 'application/json' },
        })
      ).status,
    ).toBe(204)
    expect(alpha.node.get('mwi', '777@default')).toEqual(value)
    expect(alpha.node.get('mwi', '777')).toBe(undefined)
    expect(await (await fetchApi('/mailboxes/777')).json()).toEqual({
      name: '777@default',
      old_messages: 1,
      new_messages: 4,
    })
    expect(await (await fetchApi('/explain/777?channel=mwi')).json()).toMatchObject({
      key: '777@default',
      value,
    })
    expect((await fetchApi('/mailboxes/777', { method: 'DELETE' })).status).toBe(204)
  })

  test('keeps the history of a device after its server has left', async () => {
    const before = new Date()
    const gamma = await NodeWithApi.start('gamma', [alpha, beta])
    await gamma.node.set('device_state', 'PJSIP/bob', 'INUSE')
    await alpha.node.until((node) => node.get('device_state', 'PJSIP/bob'))
    await gamma[Symbol.asyncDispose]()
    await alpha.node.until((node) => node.get('device_state', 'PJSIP/bob') === undefined)
    const { events } = await alpha.client.request('getHistory', {
      key: 'PJSIP/bob',
      query: { channel: 'device_state', since: before?.toISOString() },
    })
    const lines = events.map((event) =>
      event.type === 'entry' ? [event.entityName, event.value] : [event.before, event.after],
    )
    expect(lines).toEqual([
      ['gamma', 'INUSE'],
      [null, 'INUSE'],
      ['gamma', null],
      ['INUSE', null],
    ])
    expect(
      (
        await alpha.client.request('getHistory', {
          key: 'PJSIP/bob',
          query: { channel: 'device_state', since: new Date()?.toISOString() },
        })
      ).events,
    ).toEqual([])
  })
})

describe('an event stream', () => {
  test('resumes from Last-Event-ID, or else sends all states', async () => {
    const reading = readEventsUntil('"after":"BUSY"', '/events?pattern=Custom:*')
    await expect.poll(async () => (await alpha.client.request('getStats'))['event_streams']).toBe(1)
    await alpha.node.set('device_state', 'Custom:one', 'BUSY')
    const lastEventId = /id: (\S+)\nevent: change/.exec(await reading)![1]!
    await alpha.node.set('device_state', 'Custom:one', 'ONHOLD')
    await alpha.node.set('device_state', 'Custom:one', 'INUSE')
    const missed = await readEventsUntil('"after":"INUSE"', '/events?pattern=Custom:*', {
      'last-event-id': lastEventId,
    })
    expect(missed.match(/"after":"\w+"/g)).toEqual(['"after":"ONHOLD"', '"after":"INUSE"'])

    const reset = await readEventsUntil('"key":"Custom:one","value":"INUSE"', '/events', {
      'last-event-id': 'another-run-7',
    })
    expect(reset).toContain('event: reset')

    // No event ID may precede the snapshot. A client that disconnects before the snapshot is
    // complete then reconnects without an ID, and gets all states again.
    const [beginning] = (await readEventsUntil('event: snapshot', '/events?snapshot=true')).split(
      'event: snapshot',
    )
    expect(beginning).not.toContain('id: ')
  })

  test('gets keep-alives while only other devices change', async (t) => {
    const clock: Clock = {
      ...systemClock,
      now: () => 50 * performance.now(),
      after: (ms, task) => systemClock.after(ms / 50, task),
    }
    await using busy = await NodeWithApi.start('busy', [alpha, beta], { clock })
    let count = 0
    const change = (): void => void busy.node.set('device_state', `Custom:busy${count++}`, 'INUSE')
    const changes = setInterval(change, 50)
    t.onTestFinished(() => clearInterval(changes))

    const response = await fetchWithToken(`${busy.url}/api/v1/events?pattern=Custom:quiet`)
    let received = ''
    for await (const part of response.body!) {
      received += Buffer.from(part).toString()
      if (received.split('\n\n').length > 4) break
    }
    clearInterval(changes)

    // The keep-alives carry an ID but no event. They stop proxies from closing the idle connection.
    expect(received).toMatch(/^retry: 1000\n(id: \S+\n\n){4,}$/)
  })

  test('closes with an `end` event when the node stops', async () => {
    const delta = await NodeWithApi.start('delta', [alpha, beta])
    const types: string[] = []
    const events = await delta.client.events({ snapshot: true })
    const reading = (async () => {
      for await (const event of events) types.push(event.type)
    })()
    await expect.poll(() => types).toContain('snapshot')
    await delta[Symbol.asyncDispose]()
    await reading
    expect(types.at(-1)).toBe('end')
    await expect(delta.client.request('listMembers')).rejects.toMatchObject({ code: 'not-running' })
  })
})

describe('the API server', () => {
  test('opens its HTTP port no later than its unix socket', async () => {
    await using served = await NodeWithApi.start('gamma')
    await served.server.stop()
    const started = served.server.start({ host: '127.0.0.1', port: 0 })
    while (!existsSync(controlSocketPath(served.directory))) await setImmediate()
    expect(served.server.url).toMatch(/^http:\/\/127\.0\.0\.1:\d+$/)
    await started
  })

  test('answers an invalid request with an error status and a remedy', async () => {
    const fetchError = async (path: string, method = 'GET', body?: string): Promise<unknown> =>
      (await fetchApi(path, { method, ...(body && { body }) })).json()
    expect(await fetchError('/deviceStates/PJSIP/a?deviceState=green', 'PUT')).toMatchObject({
      status: 400,
      detail: expect.stringContaining('use one of UNKNOWN'),
    })
    expect(await fetchError('/logLevel?level=loud', 'PUT')).toMatchObject({
      status: 400,
      detail: expect.stringContaining('error, warn, info, debug'),
    })
    expect(await fetchError('/events?channel=presence')).toMatchObject({
      status: 409,
      code: 'channel-closed',
    })
    expect(await fetchError('/history/PJSIP/a?channel=presence')).toMatchObject({
      status: 409,
      code: 'channel-closed',
    })
    expect(await fetchError('/nothing')).toMatchObject({ status: 404, code: 'not-found' })
    expect(await fetchError('/deviceStates/100%')).toMatchObject({
      status: 400,
      code: 'invalid-argument',
    })
    expect(
      await fetchError(`/deviceStates/${'x'.repeat(600)}?deviceState=INUSE`, 'PUT'),
    ).toMatchObject({
      status: 400,
    })
    expect(await fetchError('/deviceStates/a', 'PUT', 'x'.repeat(20_000))).toMatchObject({
      status: 413,
    })
    await expect(new ApiClient('/nowhere').request('getNode')).rejects.toMatchObject({
      code: 'not-running',
    })
  })

  test('refuses requests from other origins', async () => {
    expect(await fetchStatus({ ...tokenHeader, origin: 'http://evil.example' })).toBe(403)
    expect(await fetchStatus({ ...tokenHeader, origin: alpha.url })).toBe(200)
    // A foreign site whose name resolves to this machine does not have the token.
    expect(await fetchStatus({ host: 'evil.example' })).toBe(401)
  })

  test('refuses a token file that other users can read', async () => {
    const tokenFile = join(alpha.directory, 'token')
    writeFileSync(tokenFile, 'a-secret-of-enough-characters\n', { mode: 0o644 })
    await expect(
      alpha.server.configureHttp({ host: '127.0.0.1', port: 0, tokenFile }),
    ).rejects.toMatchObject({ code: 'file-invalid' })
    expect(await fetchStatus(tokenHeader)).toBe(200)
  })

  test('requires its token on all routes but the health check', async () => {
    writeFileSync(join(alpha.directory, 'private'), 'a-secret-of-enough-characters\n', {
      mode: 0o600,
    })
    await alpha.server.configureHttp({
      host: '127.0.0.1',
      port: 0,
      tokenFile: join(alpha.directory, 'private'),
    })
    expect(await fetchStatus({})).toBe(401)
    expect(await fetchStatus({ authorization: 'Bearer wrong' })).toBe(401)
    expect(await fetchStatus({}, '/healthz')).toBe(200)
    expect(await fetchStatus({ authorization: 'Bearer a-secret-of-enough-characters' })).toBe(200)
    expect(
      await fetchStatus({ authorization: `Basic ${btoa('anyone:a-secret-of-enough-characters')}` }),
    ).toBe(200)
    await alpha.server.configureHttp({ host: '127.0.0.1', port: 0 })
  })
})

describe('the history', () => {
  test('drops its oldest events when full, and reports since when it is complete', async () => {
    let wallMs = Date.UTC(2030, 0, 1)
    await using busy = await NodeWithApi.start('busy', [], {
      clock: { ...systemClock, wallMs: () => wallMs },
    })
    await busy.node.set('device_state', 'PJSIP/old', 'INUSE')
    wallMs += 1000
    await busy.node.set('device_state', 'PJSIP/kept', 'INUSE')
    // The history holds 200,000 events and each change adds two, so this loop pushes out exactly
    // the two events of `PJSIP/old`.
    for (let change = 0; change < 99_999; change += 1) {
      void busy.node.set('device_state', 'PJSIP/busy', change % 2 ? 'INUSE' : 'BUSY')
    }
    expect(
      await busy.client.request('getHistory', {
        key: 'PJSIP/old',
        query: { channel: 'device_state' },
      }),
    ).toMatchObject({
      events: [],
      since: '2030-01-01T00:00:00.000Z',
    })
    expect(
      (
        await busy.client.request('getHistory', {
          key: 'PJSIP/kept',
          query: { channel: 'device_state' },
        })
      ).events,
    ).toMatchObject([{ value: 'INUSE' }, { after: 'INUSE' }])
    await busy.node.unset('device_state', 'PJSIP/kept')
    expect(
      await busy.client.request('getHistory', {
        key: 'PJSIP/kept',
        query: { channel: 'device_state' },
      }),
    ).toMatchObject({
      events: [{ value: null }, { before: 'INUSE', after: null }],
      since: '2030-01-01T00:00:01.000Z',
    })
  })
})

describe('the check', () => {
  /** Runs the check of a cluster in which the second of three servers needs this long to respond. */
  async function checkWithSlowServer(delayMs: number) {
    const [cluster, { node, network }, slow] = await startVirtualCluster(3)
    await using served = await NodeWithApi.serve(node)
    const send = network.request.bind(network)
    network.request = async function* (peer, data) {
      if (peer === slow.node.peer) await sleep(cluster.clock, delayMs)
      yield* send(peer, data)
    }

    const started = vi.spyOn(node.internals, 'checkWithin')
    const report = served.client.request('check')
    await vi.waitUntil(() => started.mock.calls.length > 0, { timeout: 30_000 })
    await cluster.pass(30_000)
    return await report
  }

  test('waits for the verdict on a busy server', async () => {
    expect(await checkWithSlowServer(15_000)).toMatchObject({ agreed: true })
  })

  test('names the server that has not answered in time', async () => {
    expect(await checkWithSlowServer(100_000)).toMatchObject({
      agreed: false,
      members: [
        { name: 'server2', findings: [expect.stringContaining('has not answered in time')] },
        { name: 'server3', verdict: 'agrees' },
      ],
    })
  })
})

describe('the metrics', () => {
  test('include all that the Grafana dashboard shows', async () => {
    await beta.node.set('device_state', 'Custom:metrics', 'INUSE')
    await alpha.node.until((node) => node.get('device_state', 'Custom:metrics'))
    const metrics = await (await fetchWithToken(`${alpha.url}/metrics`)).text()
    const dashboard = readFileSync(
      join(import.meta.dirname, '../../../src/packaging/grafana-dashboard.json'),
      'utf8',
    )
    const names = new Set(dashboard.match(/\b(lampfield|process)_\w+/g))
    expect(names.size).toBeGreaterThan(5)
    for (const name of names) expect(metrics).toMatch(new RegExp(`^${name}[ {]`, 'm'))
    expect(metrics).toMatch(/^lampfield_members\{status="alive"\} 1$/m)
  })

  test('have a histogram of replication delay for each server', async () => {
    const [cluster, { node }] = await startVirtualCluster(1)
    const [remote] = await addServers(cluster, 1, { name: 'the "other" \\' })
    await waitUntilAllAlive(cluster)
    let wallMs = cluster.clock.wallMs()
    await using local = await NodeWithApi.serve(node, {
      clock: { ...systemClock, wallMs: () => wallMs },
    })
    const time = wallMs + 100_000
    for (const delayMs of [-50_000, 20_000, 30_000, 70_000]) {
      wallMs = time + delayMs
      await remote.node.set('device_state', `PJSIP/${delayMs}`, 'INUSE', { time })
      await cluster.pass(1000)
    }
    const metrics = await (await fetchWithToken(`${local.url}/metrics`)).text()
    const labels = `member="the \\"other\\" \\\\",entity="${remote.node.entity}"`
    const metricValue = (series: string): number =>
      Number(metrics.split(`\nlampfield_change_seconds_${series}${labels}} `)[1]?.split('\n')[0])
    expect(
      ['bucket{le="0.005",', 'bucket{le="10",', 'bucket{le="+Inf",', 'count{'].map(metricValue),
    ).toEqual([1, 1, 3, 3])
    expect(metricValue('sum{')).toBe(50)
  })

  test('pass promtool', async (t) => {
    if (!hasPrerequisites('promtool')) return t.skip()
    const metrics = await (await fetchWithToken(`${alpha.url}/metrics`)).text()
    expect(metrics).toMatch(/^lampfield_messages_in_total [1-9]/m)
    // If promtool finds a problem, this call throws an error that contains promtool's output.
    execFileSync('promtool', ['check', 'metrics'], {
      input: metrics,
      stdio: ['pipe', 'ignore', 'pipe'],
    })
  })
})
