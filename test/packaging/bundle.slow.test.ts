/** Tests the daemon as it is shipped: its bundle, and the variables that limit its memory. */
import { spawnSync } from 'node:child_process'
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { build } from 'esbuild'
import { describe, expect, test, type TestContext } from 'vitest'
import { routes } from '../../src/app/api/route-table.ts'
import { programBuildOptions } from '../../src/packaging/bundle.ts'
import { bundle } from '../support/bundle.ts'
import { cli, startNode } from '../support/cli.ts'
import { freePort, makeTempDirectory } from '../support/machine.ts'
import { read, root } from '../support/manual-pages.ts'
import { fetchWithToken } from '../support/http-token.ts'

const { out: unit } = await cli(['systemd'])
const variablesIn = (file: string, pattern: RegExp): Record<string, string> =>
  Object.fromEntries(Array.from(file.matchAll(pattern), ([, name, value]) => [name, value]))
const unitVariables = variablesIn(unit, /^Environment=(\w+)=(.*)/gm)

async function startDaemon(t: TestContext, env: NodeJS.ProcessEnv, flags: readonly string[]) {
  const data = makeTempDirectory()
  const daemon = await startNode(data, flags, undefined, undefined, env)
  t.onTestFinished(() => void daemon.process.kill('SIGKILL'))
  return { ...daemon, data }
}

describe('the bundled daemon', () => {
  test('serves every route without the omitted modules, HTTP/2 or undici', async (t) => {
    const coverage = makeTempDirectory()
    const address = `127.0.0.1:${await freePort()}`
    const daemon = await startDaemon(t, { NODE_V8_COVERAGE: coverage }, ['--http', address])

    const others = ['/metrics', '/api/v1/openapi.json'].map((path) => ({ method: 'GET', path }))
    const query = 'deviceState=INUSE&value=1&family=a&oldMessages=0&newMessages=1&level=info'
    for (const { method, path } of [...Object.values(routes), ...others]) {
      const response = await fetchWithToken(
        `http://${address}${path.replace('*', 'a/1')}?${query}`,
        {
          method,
          headers: { 'content-type': 'application/json' },
          ...(method !== 'GET' && { body: '{"values":[]}' }),
        },
      )
      await response.body?.cancel()
      expect(response.status, `${method} ${path}\n${daemon.log()}`).not.toBe(500)
    }
    expect(await daemon.stop()).toBe(0)
    expect(daemon.log()).not.toContain('the bundle omits')

    const scripts = readdirSync(coverage).flatMap((file) => {
      const { result } = JSON.parse(readFileSync(join(coverage, file), 'utf8'))
      return (result as { url: string }[]).map(({ url }) => url)
    })
    expect(scripts).toContain('node:http')
    expect(scripts.filter((url) => /^node:(http2|.*undici.*)$/.test(url))).toEqual([])
  })

  test('has sampled the lag of its event loop before it answers the first scrape', async (t) => {
    const address = `127.0.0.1:${await freePort()}`
    await startDaemon(t, {}, ['--http', address])

    const metrics = await (await fetchWithToken(`http://${address}/metrics`)).text()
    expect(metrics).toMatch(/^nodejs_eventloop_lag_min_seconds \d\d?\.\d+$/m)
  })

  test('fails with the name of an omitted module that Fastify needs after all', async () => {
    const { outputFiles } = await build({
      ...programBuildOptions(),
      stdin: {
        contents: `import fastify from 'fastify'; fastify({ http2: true })`,
        resolveDir: root,
      },
      outdir: makeTempDirectory(),
      outExtension: { '.js': '.mjs' },
      write: false,
    })
    const { path, contents } = outputFiles[0]!
    writeFileSync(path, contents)

    const { stderr } = spawnSync(process.execPath, [path], { encoding: 'utf8' })
    expect(stderr).toContain('Error: the bundle omits the module node:http2')
    // The stack trace has the names of functions.
    expect(stderr).toMatch(/at getServerInstance \(.*\.mjs:\d+:\d{1,3}\)/)
  })

  test('has only Latin-1 in its large chunks, which V8 stores in one byte a character', async () => {
    const directory = dirname(await bundle('src/app/cli/main.ts'))
    const chunks = readdirSync(directory)
      .filter((name) => name.startsWith('lampfield-src-app-cli-main.ts'))
      .map((name) => readFileSync(join(directory, name), 'utf8'))
      .filter(({ length }) => length > 200_000)

    expect(chunks).not.toEqual([])
    expect(chunks.flatMap((chunk) => chunk.match(/.{0,40}[\u0100-\uffff]/g) ?? [])).toEqual([])
  })
})

describe('the variables that limit memory', () => {
  test('are the same in the systemd unit and in the container image', () => {
    expect(unitVariables).toHaveProperty('NODE_OPTIONS')
    expect(variablesIn(read('src/packaging/Dockerfile'), /^ENV (\w+)=(.*)/gm)).toMatchObject(
      unitVariables,
    )
  })

  test('do not reach a hook', async (t) => {
    const directory = makeTempDirectory()
    const hook = join(directory, 'hook')
    const conf = join(directory, 'lampfield.conf')
    const output = join(directory, 'output')
    writeFileSync(hook, `#!/bin/sh\nenv >${output}.new; mv ${output}.new ${output}\n`, {
      mode: 0o755,
    })
    writeFileSync(conf, `[hooks]\non_change = ${hook}\n`)
    const { data } = await startDaemon(t, unitVariables, ['--config', conf])

    await cli(['set', 'Custom:door', 'INUSE', '--data-dir', data])
    await expect.poll(() => existsSync(output)).toBe(true)

    const names = Object.keys(variablesIn(readFileSync(output, 'utf8'), /^(\w+)=(.*)/gm))
    expect(names).toContain('LAMPFIELD_DATA_DIR')
    expect(names.filter((name) => name in unitVariables)).toEqual([])
  })
})
