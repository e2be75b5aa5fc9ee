/**
 * Exercises every setting, flag, environment variable, command, route and metric that the daemon
 * had at revision 0348c29 (the interface of 0.2). A change that fails here would break an upgraded
 * server, so make it only in a major release, and only if users gain by it.
 */
import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { userInfo } from 'node:os'
import { join } from 'node:path'
import { PassThrough, Readable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { run } from '../../src/app/cli/program.ts'
import { cli, type CliResult } from '../support/cli.ts'
import { freePort, makeTempDirectory } from '../support/machine.ts'
import { until } from '../support/wait.ts'

const directory = makeTempDirectory()
const dataDirectory = join(directory, 'data')
const conf = join(directory, 'lampfield.conf')
const token = 'a-token-of-enough-characters'
/**
 * A UDP socket that receives SIP requests and never responds, like an Asterisk that has not loaded
 * its configuration.
 */
const silentAsterisk = createSocket('udp4')

/** Builds a configuration file that uses every setting of 0.2. */
const confText = (http: number, sip: number, asterisk: number): string => `[general]
cluster = office
entity_id = 02:00:00:00:00:07
name = pbx7
data_dir = ${dataDirectory}
listen = 127.0.0.1:0
peer = 127.0.0.1:9
mdns = no
key_file = cluster.key
http = 127.0.0.1:${http}
http_token_file = token
publish_event = device_state, mwi
subscribe_event = device_state, mwi
heartbeat_ms = 2000
entries_max = 1000
log_level = error
log_format = json
[hints]
hint = 1234@default, PJSIP/alice&Custom:door
[reducers]
latest = Custom:night*
[hooks]
on_change = ${join(directory, 'hook')}
channel = device_state
pattern = Custom:*
concurrency = 2
time_limit_s = 5
[asterisk]
mode = bridge
sip_listen = 127.0.0.1:${sip}
asterisk = 127.0.0.1:${asterisk}
name = lampfield
username = lampfield
password = secret
devices_in = PJSIP/.*
devices_out = .*
mailboxes_in = .*
mailboxes_out = .*
`

let httpPort = 0
let running: Promise<CliResult>
/** Runs a CLI command against the daemon under test. */
const lampfield = (line: string, input?: string): Promise<CliResult> =>
  cli([...line.split(' '), '--data-dir', dataDirectory], input)

beforeAll(async () => {
  silentAsterisk.bind(0, '127.0.0.1')
  await once(silentAsterisk, 'listening')
  expect(await cli(['keygen', join(directory, 'cluster.key')])).toMatchObject({ code: 0 })
  writeFileSync(join(directory, 'token'), `${token}\n`, { mode: 0o600 })
  writeFileSync(join(directory, 'hook'), '#!/bin/sh\n', { mode: 0o755 })
  httpPort = await freePort()
  writeFileSync(conf, confText(httpPort, await freePort(), silentAsterisk.address().port))
  running = cli(['start', '--config', conf])
  // A listing succeeds once the node is up, and has ended its first sync.
  const answers = until(async () => (await lampfield('devices')).code === 0)
  expect(await Promise.race([running, answers])).toBe(undefined)
})
afterAll(async () => {
  // Stop the daemon with SIGUSR2, the signal that systemd sends for a restart.
  process.emit('SIGUSR2')
  expect(await running).toMatchObject({ code: 0, err: '' })
  silentAsterisk.close()
})

const [string, number, boolean, list] = [
  expect.any(String),
  expect.any(Number),
  expect.any(Boolean),
  expect.any(Array),
]
const entry = {
  key: 'Custom:a',
  entity: string,
  name: string,
  value: 'INUSE',
  time: number,
  status: 'self',
  counted: true,
}
const channel = { channel: 'device_state', publish: true, subscribe: true }

/** Every HTTP route with its expected response body. An empty string means status 204. */
const routes: readonly (readonly [request: string, answer: unknown])[] = [
  ['PUT /api/v1/deviceStates/Custom:a?deviceState=inuse', ''],
  ['GET /api/v1/deviceStates/Custom:a', { name: 'Custom:a', state: 'INUSE' }],
  ['GET /api/v1/deviceStates/Custom%3Aa', { name: 'Custom:a', state: 'INUSE' }],
  ['GET /api/v1/deviceStates?pattern=Custom:a', [{ name: 'Custom:a', state: 'INUSE' }]],
  ['PUT /api/v1/mailboxes/7@default?oldMessages=1&newMessages=2', ''],
  ['GET /api/v1/mailboxes/7@default', { name: '7@default', old_messages: 1, new_messages: 2 }],
  ['GET /api/v1/mailboxes', [{ name: '7@default', old_messages: 1, new_messages: 2 }]],
  [
    'GET /api/v1/explain/Custom:a?channel=device_state',
    { ...keyOf('Custom:a'), value: 'INUSE', entries: [entry], rule: string },
  ],
  [
    'GET /api/v1/history/Custom:a?channel=device_state&since=2020-01-01T00:00:00Z',
    { ...keyOf('Custom:a'), since: string, events: list },
  ],
  ['DELETE /api/v1/deviceStates/Custom:a', ''],
  ['DELETE /api/v1/mailboxes/7@default', ''],
  [
    'GET /api/v1/settings',
    expect.arrayContaining([{ name: 'name', value: 'pbx7', source: string }]),
  ],
  ['PUT /api/v1/logLevel?level=warn', ''],
  ['GET /api/v1/logLevel', { level: 'warn' }],
  [
    'GET /api/v1/channels',
    [
      { ...channel, keys: number, ownEntries: number, publishers: 1, subscribers: 1 },
      { channel: 'mwi' },
    ],
  ],
  ['GET /api/v1/check', { agreed: boolean, members: [], alarms: list }],
  ['POST /api/v1/roundTrips?changes=1', { changes: 1, members: [] }],
  ['GET /healthz', { status: 'running' }],
  ['GET /readyz', { status: 'running' }],
  [
    'GET /api/v1/node',
    {
      entity: '02:00:00:00:00:07',
      peer: string,
      name: 'pbx7',
      cluster: 'office',
      status: 'running',
      addresses: list,
      dataDirectory,
      version: string,
      pid: process.pid,
      startedAt: string,
      problems: list,
    },
  ],
  [
    'GET /api/v1/members',
    [
      {
        entity: '02:00:00:00:00:07',
        name: 'pbx7',
        peer: string,
        status: 'self',
        connected: true,
        addresses: list,
        channels: [channel, { ...channel, channel: 'mwi' }],
        incarnation: number,
        statusForMs: number,
        heardAgoMs: number,
        roundTripMs: null,
        complete: true,
        entries: number,
        alarms: list,
      },
    ],
  ],
  [
    'GET /api/v1/hints',
    [{ extension: '1234@default', devices: list, state: string, code: number, watchers: 0 }],
  ],
  [
    'GET /api/v1/asterisk',
    {
      mode: 'bridge',
      asterisk: string,
      sipListen: string,
      connected: false,
      entity: null,
      devices: 0,
      devicesTold: 0,
      waiting: number,
      problems: list,
    },
  ],
  ['GET /api/v1/openapi.json', { openapi: string }],
]
function keyOf(key: string): object {
  return { channel: 'device_state', key }
}

const http = (path: string, method = 'GET'): Promise<Response> =>
  fetch(`http://127.0.0.1:${httpPort}${path}`, {
    method,
    headers: { authorization: `Bearer ${token}` },
  })

describe("the daemon's interface of 0.2", () => {
  test('still accepts every setting', async () => {
    const views = JSON.parse((await lampfield('settings --json')).out) as {
      name: string
      value: string
      source: string
    }[]
    let section = ''
    for (const [index, line] of readFileSync(conf, 'utf8').trim().split('\n').entries()) {
      const [key = '', value] = line.split(' = ')
      if (value === undefined) section = line === '[general]' ? '' : `${line.slice(1, -1)}.`
      else {
        expect(views, line).toContainEqual({
          name: section + key,
          value: expect.any(String),
          source: `${conf}:${index + 1}`,
        })
      }
    }
    expect(await cli(['config', 'check', conf, '--json'])).toMatchObject({ code: 0, out: '[]\n' })
  })

  test('still accepts every start flag and environment variable', async () => {
    const flags =
      '--cluster office --entity-id auto --name x --listen 127.0.0.1:0 --peer 127.0.0.1:9 127.0.0.1:10 --mdns no ' +
      '--no-mdns --key-file auto --http none --http-token-file none --publish-event mwi --subscribe-event mwi --entries-max 1 ' +
      '--log-level info --log-format auto --heartbeat-ms wrong'
    const args = ['--config', conf, '--data-dir', dataDirectory, ...flags.split(' ')]
    const fault = 'lampfield: --heartbeat-ms: "wrong" is not a whole number from 100 to 60000\n'
    expect(await cli(['start', ...args])).toEqual({ code: 2, out: '', err: fault })

    const variables =
      'CLUSTER ENTITY_ID NAME DATA_DIR LISTEN PEER MDNS KEY_FILE HTTP HTTP_TOKEN_FILE PUBLISH_EVENT SUBSCRIBE_EVENT HEARTBEAT_MS ENTRIES_MAX ' +
      'LOG_LEVEL LOG_FORMAT HINTS_HINT REDUCERS_LATEST HOOKS_ON_CHANGE HOOKS_CHANNEL HOOKS_PATTERN HOOKS_CONCURRENCY HOOKS_TIME_LIMIT_S ' +
      'ASTERISK_MODE ASTERISK_SIP_LISTEN ASTERISK_ASTERISK ASTERISK_NAME ASTERISK_USERNAME ASTERISK_PASSWORD ASTERISK_DEVICES_IN ' +
      'ASTERISK_DEVICES_OUT ASTERISK_MAILBOXES_IN ASTERISK_MAILBOXES_OUT'
    // An empty variable has no effect, but an unknown one causes a warning. An empty list of
    // findings therefore proves that all of these names are still recognised.
    const env = {
      LAMPFIELD_CONFIG: conf,
      ...Object.fromEntries(variables.split(' ').map((name) => [`LAMPFIELD_${name}`, ''])),
    }
    const stdout = new PassThrough()
    expect(
      await run(['config', 'check', '--json'], {
        env,
        stdin: Readable.from([]),
        stdout,
        stderr: stdout,
      }),
    ).toBe(0)
    expect(await text(stdout.end())).toBe('[]\n')
  })

  test('still runs every command', async () => {
    const lines = `set PJSIP/alice INUSE
mwi set 100@default 2 1
members --json
channels --json
devices PJSIP/* --json
get PJSIP/alice --json
mailboxes --json
mwi get 100@default --json
hints --json
explain PJSIP/alice --channel device_state --since 1h --json
bench --changes 1 --json
settings --json
asterisk config --config ${conf}
config sample
config check ${conf} --json
systemd --user ${userInfo().username} --config ${conf}
completion bash
completion zsh
completion fish
manual
demo --help
watch --help
unset PJSIP/alice
mwi unset 100@default`
    for (const line of lines.split('\n')) {
      expect(await lampfield(line), line).toMatchObject({ code: 0, err: '' })
    }
    // Both commands must exit with 1, because there is no other server and Asterisk does not
    // respond.
    for (const line of ['check --others 1 --json', 'asterisk status --json']) {
      await until(async () => (await lampfield(line)).code === 1)
      expect(JSON.parse((await lampfield(line)).out), line).toBeTypeOf('object')
    }
    const unreadable = {
      code: 2,
      err: expect.stringMatching(/^lampfield: \/nowhere: the configuration file cannot be read/),
    }
    for (const flag of ['--yes', '--undo']) {
      expect(await lampfield(`asterisk setup ${flag} --config /nowhere`)).toMatchObject(unreadable)
    }
    const watch = [
      'watch',
      'Custom:*',
      '--channel',
      'device_state',
      '--json',
      '--data-dir',
      '/nowhere',
    ]
    expect(await cli(watch)).toMatchObject({
      code: 1,
      err: expect.stringContaining('no node runs'),
    })

    const ofAsterisk = `core show hints
core show hint 1234
clm show members
corosync show members
evt show event channels
core show settings
core show version
core set debug 1
core set debug off
devstate change Custom:night INUSE
devstate list
core show help`
    expect(await lampfield('console', `${ofAsterisk}\nexit\n`)).toMatchObject({
      code: 0,
      out: expect.not.stringContaining('No such command'),
    })
    for (const line of ofAsterisk.split('\n')) {
      expect(await cli(['-rx', line, '--data-dir', dataDirectory]), line).toMatchObject({ code: 0 })
    }
  })

  test('still serves every HTTP route', async () => {
    for (const [request, expected] of routes) {
      const [method, path = ''] = request.split(' ')
      await until(async () => path !== '/readyz' || (await http(path)).ok)
      const response = await http(path, method)
      const body = await response.text()
      expect([response.status, response.headers.get('lampfield-api')], request).toEqual([
        expected === '' ? 204 : 200,
        '2',
      ])
      if (expected === '') expect(body, request).toBe('')
      else expect({ answer: JSON.parse(body) }, request).toMatchObject({ answer: expected })
    }
    const problem = {
      type: 'about:blank',
      title: 'Not Found',
      status: 404,
      detail: string,
      code: 'not-found',
    }
    expect(await (await http('/api/v1/mailboxes/nobody')).json()).toMatchObject(problem)
  })

  test('keeps the parameters and events of the event stream', async () => {
    const query =
      'types=change,entry,member,alarm&channel=device_state&pattern=Custom:*&snapshot=true&gatherMs=0&lastEventId=none'
    // Keep the response: when it is garbage collected, `fetch` cancels its unread body.
    const response = await http(`/api/v1/events?${query}`)
    await lampfield('set Custom:event INUSE')
    let read = ''
    for await (const part of response.body!) {
      if (/event: change[^]*\n\n/.test((read += Buffer.from(part).toString()))) break
    }
    const dataOf = (type: string): unknown =>
      JSON.parse(new RegExp(`event: ${type}\\ndata: (.*)`).exec(read)?.[1] ?? 'null')
    const at = { timestamp: string, ...keyOf('Custom:event') }
    expect(dataOf('change')).toMatchObject({
      type: 'change',
      ...at,
      before: null,
      after: 'INUSE',
      by: string,
      byName: 'pbx7',
    })
    expect(dataOf('entry')).toMatchObject({
      type: 'entry',
      ...at,
      entity: string,
      entityName: 'pbx7',
      value: 'INUSE',
      time: number,
    })
  })

  test('still exports every metric', async () => {
    const names =
      'info members_alive connections entries own_entries alarms messages_in messages_out bytes_in bytes_out questions hook_runs ' +
      'hook_failures hook_changes_dropped asterisk_problems asterisk_received asterisk_published asterisk_malformed asterisk_refused ' +
      'event_streams http_refused members member_complete member_entries member_round_trip_seconds'
    const metrics = await (await http('/metrics')).text()
    for (const name of names.split(' ')) {
      expect(metrics).toMatch(new RegExp(`^# TYPE lampfield_${name}(_total)? `, 'm'))
    }
    expect(metrics).toMatch(
      /^lampfield_info\{name="pbx7",entity="02:00:00:00:00:07",cluster="office",version=".+"/m,
    )
    expect(metrics).toMatch(/^lampfield_members\{status="self"\} 1$/m)
    for (const name of [
      'process_cpu_seconds_total',
      'process_resident_memory_bytes',
      'nodejs_eventloop_lag_seconds',
    ]) {
      expect(metrics).toMatch(new RegExp(`^${name} `, 'm'))
    }
    const stats = (await (await http('/api/v1/stats')).json()) as object
    expect(Object.keys(stats)).toEqual(expect.arrayContaining(names.split(' ').slice(2, -4)))
  })
})
