import { execFile } from 'node:child_process'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { describe, expect, test } from 'vitest'
import { bundleVariant } from '../../support/bundle.ts'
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

  const [file = ''] = readdirSync(directory)
  const { result } = JSON.parse(readFileSync(join(directory, file), 'utf8')) as {
    result: { url: string }[]
  }
  return { out: stdout, urls: result.map(({ url }) => url) }
}

/**
 * Returns the source files inside a bundle chunk. The bundler names each one in a comment above its
 * code.
 */
function bundledSourcesOf(url: string): string[] {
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
    const sources = urls.filter((url) => url.startsWith('file:')).flatMap(bundledSourcesOf)

    expect(out).toBe('INUSE\n')
    expect(urls).toContain('node:http')
    expect(urls.filter((url) => /^node:(https|tls|.*undici.*)$/.test(url))).toEqual([])

    const unneeded =
      /^src\/(pbx\/bridge|app\/(setup|cli\/demo|api\/routes))\/|\/(csv-parse|libp2p|yjs|fastify)\//
    expect(sources).toContain('src/app/api/client/client.ts')
    expect(sources.filter((source) => unneeded.test(source))).toEqual([])
  })
})
