/**
 * Assembles the Fastify application behind the daemon's HTTP server: the API routes, their OpenAPI
 * description, error handling and the static files of the web UI.
 */
import { readFile } from 'node:fs/promises'
import type { IncomingMessage } from 'node:http'
import { join } from 'node:path'
import swagger from '@fastify/swagger'
import fastify, { type FastifyError, type FastifyInstance, type FastifySchema } from 'fastify'
import { Type, type TObject } from 'typebox'
import type { Log } from '../../engine/basics/log.ts'
import { LampfieldError, type ErrorCode } from '../../engine/model/error.ts'
import { installationRoot } from '../installation.ts'
import { apiVersion } from './client/client.ts'
import { http } from './client/request.ts'
import { addMetricsRoute } from './metrics/metrics.ts'
import { apiRoot } from './route-table.ts'
import { addBodyParsers } from './routes/request-body.ts'
import { channelHandlers } from './routes/channels.ts'
import { bulkHandlers, databaseHandlers } from './routes/database.ts'
import { deviceStateHandlers } from './routes/device-states.ts'
import { eventHandlers } from './routes/events.ts'
import { healthHandlers } from './routes/health.ts'
import { hintHandlers } from './routes/hints.ts'
import { mailboxHandlers } from './routes/mailboxes.ts'
import { memberHandlers } from './routes/members.ts'
import { nodeHandlers } from './routes/node.ts'
import { addRoutes, notFoundError, type RouteDependencies } from './routes/route.ts'
import { whereHandlers } from './routes/where.ts'
import type { Problem } from './schemas.ts'

/**
 * Size limit for the headers and for the body of a request. Only the body of a bulk import may be
 * larger. The limit is ample, because a key such as a device name has at most 512 bytes, or three
 * times as many when fully percent-encoded.
 */
export const maxRequestBytes = 16 * 1024
const maxEncodedNameLength = 3 * 512

/** The build writes the web UI to this directory. */
const webUiDirectory = join(installationRoot, 'dist/web-ui')
const webUiFiles = {
  '/': ['index.html', 'text/html; charset=utf-8'],
  '/page/main.js': ['main.js', 'text/javascript; charset=utf-8'],
  '/page/main.css': ['main.css', 'text/css; charset=utf-8'],
  '/page/icon.svg': ['icon.svg', 'image/svg+xml'],
} as const
/**
 * Restricts the web UI to files from this daemon, and prevents untrusted text such as a device name
 * from being interpreted as markup or script.
 */
const contentSecurityPolicy =
  "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; " +
  "frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"

export const problemContentType = 'application/problem+json'

/**
 * Returns whether a request comes from an Asterisk dialplan, judging by its path (`/where` or
 * `/db`) and by not asking for JSON. Errors on such requests get an empty body, because Asterisk's
 * `CURL()` function ignores the HTTP status and would use the error message as the result.
 */
export const isDialplanRequest = ({
  url = '',
  headers,
}: Pick<IncomingMessage, 'url' | 'headers'>): boolean =>
  /^\/(where|db)([/?]|$)/.test(url) && headers.accept?.includes('json') !== true

/** Maps each error code to its HTTP status. Includes five codes that only the HTTP API uses. */
const httpStatusByErrorCode: Readonly<
  Record<
    ErrorCode | 'unauthorized' | 'forbidden' | 'not-found' | 'precondition-failed' | 'internal',
    number
  >
> = {
  'invalid-argument': 400,
  unauthorized: 401,
  forbidden: 403,
  'not-found': 404,
  'channel-closed': 409,
  'precondition-failed': 412,
  'data-directory-in-use': 500,
  'data-directory-unusable': 500,
  'store-damaged': 500,
  'address-unusable': 500,
  'file-invalid': 500,
  internal: 500,
  'not-running': 503,
  aborted: 503,
  'peer-unreachable': 504,
  'no-majority': 503,
  'limit-reached': 507,
  'not-kept': 507,
}

/** Builds the body of an error response in the "problem details" format of RFC 9457. */
export function createProblem(
  code: keyof typeof httpStatusByErrorCode,
  detail: string,
  status: number = httpStatusByErrorCode[code],
): Problem {
  return { type: 'about:blank', title: http.STATUS_CODES[status] ?? 'Error', status, detail, code }
}

/**
 * Creates the Fastify application with all routes, plus body parsing, response headers, error
 * handling and the OpenAPI description. The application opens no port itself: `ApiServer` passes
 * requests to it.
 */
export async function createApp(deps: RouteDependencies, log: Log): Promise<FastifyInstance> {
  const { version } = deps.daemon
  const app: FastifyInstance = fastify({
    bodyLimit: maxRequestBytes,
    routerOptions: { maxParamLength: maxEncodedNameLength },
    // The schemas are constants that TypeBox has built. Checking them would first compile the
    // schema of JSON Schema, which costs time and memory at each start.
    ajv: { customOptions: { validateSchema: false, meta: false } },
    // Serialise responses with plain `JSON.stringify`. Providing a serialiser here stops Fastify
    // from loading its default, schema-based one.
    schemaController: { compilersFactory: { buildSerializer: () => () => JSON.stringify } },
    // Send routing errors, such as a malformed percent-escape in the path, through our error
    // handler as well.
    frameworkErrors: (error, request, reply) => app.errorHandler(error, request, reply),
  })
  const description =
    'The shared state of a cluster of PBX servers, as one of them sees it. Names and shapes follow the REST interface of Asterisk.'
  await app.register(swagger, {
    openapi: {
      openapi: '3.1.0',
      info: { title: 'Lampfield', version, description },
      components: { securitySchemes: { token: { type: 'http', scheme: 'bearer' } } },
      security: [{ token: [] }],
    },
    transform: ({ schema, url, route }) => ({
      schema: toOpenApiSchema(schema, String(route.method)),
      url: url.replace('*', ':name'),
    }),
  })
  addBodyParsers(app)
  const headers = {
    'lampfield-api': apiVersion,
    'lampfield-version': version,
    'cache-control': 'no-store',
    'x-content-type-options': 'nosniff',
  }
  app.addHook('onRequest', async (_request, reply) => {
    reply.headers(headers)
  })
  app.setNotFoundHandler(({ method, url }) => {
    throw notFoundError(`there is no ${method} ${url.split('?')[0]}: see ${apiRoot}/openapi.json`)
  })
  app.setErrorHandler<FastifyError>((error, request, reply) => {
    const { method, url } = request
    const problem = toProblem(error)
    if (problem.code === 'internal') {
      log.error(`${method} ${url} failed: ${error.message}`, { stack: error.stack })
    }
    reply.code(problem.status)
    return isDialplanRequest(request) ? reply.send() : reply.type(problemContentType).send(problem)
  })

  addRoutes(app, {
    ...nodeHandlers(deps),
    ...hintHandlers(deps),
    ...memberHandlers(deps),
    ...channelHandlers(deps),
    ...deviceStateHandlers(deps),
    ...mailboxHandlers(deps),
    ...eventHandlers(deps),
    ...whereHandlers(deps),
    ...databaseHandlers(deps),
    ...bulkHandlers(deps),
    ...healthHandlers(deps),
  })
  addMetricsRoute(app, deps)
  app.get(`${apiRoot}/openapi.json`, { schema: { hide: true } }, async (_request, reply) => {
    // Mark request bodies as optional, because their parameters can also be sent in the query
    // string.
    const json = JSON.stringify(app.swagger(), (key, value: unknown) =>
      key === 'requestBody' ? { ...(value as object), required: false } : value,
    )
    return reply.type('application/json; charset=utf-8').send(json)
  })
  for (const [path, [file, type]] of Object.entries(webUiFiles)) {
    app.get(path, { schema: { hide: true } }, async (_request, reply) => {
      reply.type(type).headers({
        'content-security-policy': contentSecurityPolicy,
        'referrer-policy': 'no-referrer',
      })
      return readFile(join(webUiDirectory, file))
    })
  }
  await app.ready()
  return app
}

/**
 * Adapts a route's schema for the OpenAPI document. The `*` wildcard becomes a parameter called
 * `name`, because OpenAPI has no unnamed path parameters. A query parameter is not marked as
 * required if it has a default or can be sent in the body instead.
 */
function toOpenApiSchema(schema: FastifySchema, method: string): FastifySchema {
  const { params, querystring } = schema as {
    readonly params?: TObject
    readonly querystring?: TObject
  }
  const required = querystring?.required?.filter(
    (name) => !('default' in querystring.properties[name]!),
  )
  const acceptsBody = querystring !== undefined && /PUT|POST/.test(method)
  return {
    ...schema,
    ...(params && { params: Type.Object({ name: params.properties['*']! }) }),
    ...(querystring && { querystring: { ...querystring, required: acceptsBody ? [] : required } }),
    ...(acceptsBody && {
      body: {
        ...querystring,
        required,
        description: 'The same parameters as in the query string.',
      },
      consumes: ['application/json', 'application/x-www-form-urlencoded'],
    }),
  }
}

function toProblem(error: FastifyError | LampfieldError): Problem {
  if (error instanceof LampfieldError) {
    const effect = 'the change has taken effect, but is not yet on the disk of this server: '
    return createProblem(error.code, (error.code === 'not-kept' ? effect : '') + error.message)
  }
  const { statusCode = 500, validation, message } = error
  if (statusCode >= 500) {
    return createProblem(
      'internal',
      'the node failed to handle the request: see its log for the reason',
    )
  }
  if (statusCode === 412) return createProblem('precondition-failed', message)
  const allowedValues = validation?.[0]?.params['allowedValues'] as readonly string[] | undefined
  const detail = allowedValues === undefined ? message : `${message}: ${allowedValues.join(', ')}`
  return createProblem(statusCode === 404 ? 'not-found' : 'invalid-argument', detail, statusCode)
}
