/** Calls every route in the daemon's OpenAPI description, with odd parameters, headers and bodies. */
import { connect } from 'node:net'
import { ignoreError, type Choices, type PortFuzzer } from './choices.ts'
import { fetchWithToken, tokenHeader } from '../http-token.ts'

export const httpPort = 8080

interface Parameter {
  readonly name: string
  readonly in: string
  readonly schema: { readonly type?: string; readonly enum?: readonly string[] }
}

interface OpenApi {
  readonly paths: Record<string, Record<string, { readonly parameters?: readonly Parameter[] }>>
}

interface Route {
  readonly method: string
  readonly path: string
  readonly parameters: readonly Parameter[]
}

const names = [
  'PJSIP/100',
  'Custom:night',
  '100@default',
  'CF/100',
  'CF',
  'device_state',
  'mwi',
  'INUSE',
]

export async function fuzzHttp(choices: Choices): Promise<PortFuzzer> {
  const response = await fetchWithToken(`http://127.0.0.1:${httpPort}/api/v1/openapi.json`)
  const { paths } = (await response.json()) as OpenApi
  const routes = Object.entries(paths).flatMap(([path, operations]) =>
    Object.entries(operations).map(([method, { parameters = [] }]) => ({
      method: method.toUpperCase(),
      path,
      parameters: parameters.filter((parameter) => parameter.in === 'query'),
    })),
  )

  const fuzzer = {
    reactionCount: 0,
    send(): void {
      const socket = connect(httpPort, '127.0.0.1').on('error', ignoreError)
      socket.write(createRequest(choices, choices.pick(routes)))
      socket.on('data', (data) => {
        if (data.toString('latin1', 0, 10) === 'HTTP/1.1 2') fuzzer.reactionCount += 1
      })
      // Some clients hang up before the response.
      setTimeout(() => socket.destroy(), choices.mostly(1000, [1, 10]))
    },
  }
  return fuzzer
}

function createRequest(choices: Choices, { method, path, parameters }: Route): string {
  const values = parameters
    .filter(() => choices.chance(0.7))
    .map((parameter): [string, string] => [parameter.name, createValue(choices, parameter)])
  const query = new URLSearchParams([...values, ...choices.mostly([], [values])]).toString()
  const name = encodeURIComponent(choices.string(...names).toWellFormed())
  const usualTarget = `${path.replace('{name}', choices.mostly(name, ['%', '%ff', '//']))}?${query}`
  const target = choices.chance(0.95)
    ? usualTarget
    : choices.pick([
        '/',
        '//',
        '*',
        '/page/../main.js',
        `http://[${usualTarget}`,
        `${usualTarget}%ff`,
      ])

  const { type, body } = createBody(choices, method, values)
  const optionalHeaders = [
    `Accept: ${choices.string('application/json', 'text/event-stream', 'text/csv')}`,
    `Last-Event-ID: ${choices.number(1)}`,
    `Authorization: ${choices.string('Basic', 'Bearer')} ${choices.string('Og==')}`,
    `Origin: ${choices.string('null', 'http://localhost')}`,
    `Content-Encoding: ${choices.string('gzip')}`,
    'Expect: 100-continue',
    'Connection: upgrade\r\nUpgrade: websocket',
    'Transfer-Encoding: chunked',
  ]
  const headers = [
    `Host: ${choices.chance(0.95) ? 'localhost' : choices.string('[', 'localhost:70000')}`,
    ...(body === ''
      ? []
      : [`Content-Type: ${type}`, `Content-Length: ${choices.number(Buffer.byteLength(body))}`]),
    ...choices.some(1, () => choices.pick(optionalHeaders)),
    // The server uses the first of two such headers.
    `Authorization: ${tokenHeader.authorization}`,
  ]
  const sentMethod = choices.chance(0.95)
    ? method
    : choices.pick(['HEAD', 'OPTIONS', 'PATCH', 'CONNECT'])
  return [`${sentMethod} ${target} HTTP/1.1`, ...headers, '', body].join('\r\n')
}

function createValue(choices: Choices, { schema }: Parameter): string {
  if (schema.type === 'integer' || schema.type === 'number') return choices.number(choices.below(5))
  if (schema.type === 'boolean') return choices.string('true', 'false')
  return choices.string(...(schema.enum ?? names))
}

function createBody(
  choices: Choices,
  method: string,
  values: [string, string][],
): { type: string; body: string } {
  if (method === 'GET' || choices.chance(0.4)) return { type: '', body: '' }

  const fields = Object.fromEntries(values.map(([name, value]) => [name, choices.json(value)]))
  const rows = choices.some(3, () => ({
    key: choices.json('CF/100', 'CF/101'),
    value: choices.json('200'),
    expires: choices.json(undefined, '2100-01-01T00:00:00Z', '+275760-09-13T00:00:00Z'),
  }))
  const { type, body } = choices.pick([
    { type: 'application/json', body: JSON.stringify(choices.json(fields, rows)) },
    { type: 'application/x-www-form-urlencoded', body: new URLSearchParams(values).toString() },
    { type: 'text/plain', body: choices.string('200') },
  ])
  return { type: choices.mostly(type, [`${type}; charset=utf-16`, `${type};;`, 'a/b', '']), body }
}
