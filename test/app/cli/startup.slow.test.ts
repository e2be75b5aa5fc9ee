import { execFile, spawnSync } from 'node:child_process'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { describe, expect, test } from 'vitest'
import { bundle, bundleVariant } from '../../support/bundle.ts'
import { makeTempDirectory } from '../../support/machine.ts'
import { NodeWithApi } from '../../support/served-node.ts'

/** Runs the bundled CLI, and returns its output and the URL of each script that V8 executed. */
async function runWithCoverage(args: readonly string[]): Promise<{ out: string; urls: string[] }> {
  const directory = makeTempDirectory()
  const { stdout } = await promisify(execFile)(
    process.execPath,
    [await bundleVariant('src/app/cli/main.ts', 'with-comments', []), ...args],
    { env: { NODE_V8_COVERAGE: directory } },
  )

  return { out: stdout, urls: executedUrlsIn(directory) }
}

function executedUrlsIn(coverageDirectory: string): string[] {
  const [file = ''] = readdirSync(coverageDirectory)
  const { result } = JSON.parse(readFileSync(join(coverageDirectory, file), 'utf8')) as {
    result: { url: string }[]
  }
  return result.map(({ url }) => url)
}

/**
 * Returns the source files inside a bundle chunk. The bundler names each one in a comment above its
 * code.
 */
function bundledSourcesOf(url: string): string[] {
  if (!url.startsWith('file:')) return []

  const code = readFileSync(new URL(url), 'utf8')
  return code.match(/(?<=^\/\/ )(src|node_modules)\/\S+$/gm) ?? []
}

describe('the start of a client command', () => {
  test('get loads neither the code of other commands, nor TLS, nor undici', async () => {
    await using served = await NodeWithApi.start('pbx1')
    await served.client.request('setDeviceState', {
      key: 'Custom:door',
      query: { deviceState: 'INUSE' },
    })

    const args = ['get', 'Custom:door', '--data-dir', served.directory]
    const { out, urls } = await runWithCoverage(args)
    const sources = urls.flatMap(bundledSourcesOf)

    expect(out).toBe('INUSE\n')
    expect(urls).toContain('node:http')
    expect(urls.filter((url) => /^node:(https|tls|.*undici.*)$/.test(url))).toEqual([])

    const unneeded =
      /^src\/(pbx\/bridge|app\/(setup|cli\/demo|api\/routes))\/|\/(csv-parse|libp2p|yjs|fastify)\//
    expect(sources).toContain('src/app/api/client/client.ts')
    expect(sources.filter((source) => unneeded.test(source))).toEqual([])
  })

  test.for(['status', 'check'])('%s does not load the engine', async (command) => {
    await using served = await NodeWithApi.start('pbx1')
    // Until the node has joined, `status` exits with 1.
    await served.client.request('check')

    const { urls } = await runWithCoverage([command, '--data-dir', served.directory])
    const sources = urls.flatMap(bundledSourcesOf)

    expect(sources).toContain('src/app/api/client/client.ts')
    expect(sources.filter((source) => /\/(libp2p|yjs|fastify)\//.test(source))).toEqual([])
  })
})

describe('an old Node.js', () => {
  const runNode = (preload: string, file: string, env = {}) =>
    spawnSync(process.execPath, ['--import', `data:text/javascript,${preload}`, file], {
      env,
      encoding: 'utf8',
    })
  const pretendToBeOld = `delete Map.prototype.getOrInsert;
    Object.defineProperty(process.versions, 'node', { value: '24.9.0' })`

  test('in a systemd unit is named before the program is loaded', async () => {
    const program = await bundleVariant('src/app/cli/main.ts', 'with-comments', [])
    const directory = makeTempDirectory()
    const env = { INVOCATION_ID: '1', NODE_V8_COVERAGE: directory }

    expect(runNode(pretendToBeOld, program, env)).toMatchObject({
      status: 2,
      stderr: expect.stringMatching(/Node.js 26 .* this is 24.9.0: .*"lampfield systemd"\n$/),
    })
    const sources = executedUrlsIn(directory).flatMap(bundledSourcesOf)
    expect(sources).toContain('src/app/cli/check-node.cjs')
    expect(sources).not.toContain('src/app/cli/program.ts')
  })

  test.for(['src/index.ts', 'src/testing.ts'])('is named by %s', async (entry) => {
    const { stderr } = runNode(pretendToBeOld, await bundle(entry))
    expect(stderr).toContain('needs Node.js 26 or later, but this is 24.9.0')
  })
})
