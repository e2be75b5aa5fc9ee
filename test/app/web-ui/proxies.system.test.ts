/** Tests the web UI and the CLI behind Debian's Apache and nginx, configured as in the manual. */
import { execFile, execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { chmodSync, copyFileSync, writeFileSync } from 'node:fs'
import { connect } from 'node:net'
import { join } from 'node:path'
import { chromium, type Browser } from 'playwright-core'
import { afterAll, beforeAll, describe, expect, onTestFinished, test as anyTest, vi } from 'vitest'
import { bundle } from '../../support/bundle.ts'
import { fullTest } from '../../support/full-level.ts'
import { NodeWithApi } from '../../support/served-node.ts'
import { freePort, hasPrerequisites, makeTempDirectory } from '../../support/machine.ts'
import { example } from '../../support/manual-pages.ts'

const test = anyTest.runIf(hasPrerequisites('apache2', 'nginx', 'openssl', 'chromium'))

const directory = makeTempDirectory()
const pathInDirectory = (name: string): string => join(directory, name)
const token = 'the-token-behind-the-proxy'
const apacheExample = example('web-ui.md', 'ProxyPass')
const nginxExample = example('web-ui.md', 'proxy_pass')
let browser: Browser
let pbx: NodeWithApi
let nodePort: number

const serveHttp = (): Promise<void> =>
  pbx.server.configureHttp({
    host: '127.0.0.1',
    port: nodePort,
    tokenFile: pathInDirectory('token'),
  })

beforeAll(async () => {
  // Make the directory readable, because Apache and nginx run their workers as another user under
  // root.
  chmodSync(directory, 0o755)
  const request = 'req -x509 -newkey rsa:2048 -nodes -keyout pbx1.key -out pbx1.pem -subj /CN=pbx1'
  execFileSync('openssl', [...request.split(' '), '-addext', 'subjectAltName=IP:127.0.0.1'], {
    cwd: directory,
    stdio: 'pipe',
  })
  writeFileSync(pathInDirectory('token'), token, { mode: 0o600 })
  const rows = Array.from({ length: 2000 }, (_, n) => `book,${n},${'x'.repeat(900)}\n`)
  writeFileSync(pathInDirectory('book.csv'), `family,key,value\n${rows.join('')}`)

  browser = await chromium.launch({ executablePath: '/usr/bin/chromium' })
  pbx = await NodeWithApi.start('pbx1')
  nodePort = await freePort()
  await serveHttp()
  await pbx.node.set('device_state', 'PJSIP/100', 'INUSE')
})
afterAll(async () => {
  await browser.close()
  await pbx[Symbol.asyncDispose]()
})

/** Runs a web server until the test finishes, and resolves once it is listening. */
async function runServer(port: number, command: string, ...args: string[]): Promise<void> {
  // Use a separate process group so that all workers can be killed. After SIGTERM, Apache would
  // wait 10 s for an open event stream.
  const server = spawn(command, args, { stdio: 'inherit', detached: true })
  const exit = once(server, 'exit')
  onTestFinished(async () => {
    process.kill(-server.pid!, 'SIGKILL')
    await exit
  })

  await vi.waitFor(async () => {
    const socket = connect(port, '127.0.0.1')
    await once(socket, 'connect')
    socket.destroy()
  }, 60_000)
}

/** Starts Apache with the given proxy configuration, and returns the URL of the web UI. */
async function startApache(lines: string): Promise<string> {
  const port = await freePort()
  const modules = [
    ...'mpm_event authz_core alias ssl proxy proxy_http'.split(' '),
    ...'auth_basic authn_core authn_file authz_user headers'.split(' '),
  ]
  writeFileSync(
    pathInDirectory('apache.conf'),
    `${modules.map((name) => `Include /etc/apache2/mods-available/${name}.load`).join('\n')}
    ServerName pbx1
    User www-data
    Group www-data
    DefaultRuntimeDir ${directory}
    PidFile ${pathInDirectory('apache.pid')}
    ErrorLog ${pathInDirectory('apache.log')}
    Listen 127.0.0.1:${port}
    <VirtualHost *>
      SSLEngine on
      SSLCertificateFile ${pathInDirectory('pbx1.pem')}
      SSLCertificateKeyFile ${pathInDirectory('pbx1.key')}
      ${lines.replace(':8090', `:${nodePort}`)}
    </VirtualHost>`,
  )
  await runServer(port, 'apache2', '-f', pathInDirectory('apache.conf'), '-DFOREGROUND')
  return `https://127.0.0.1:${port}/lamps/`
}

/** Starts nginx with the given server block, and returns the URL of the web UI. */
async function startNginx(block: string): Promise<string> {
  const port = await freePort()
  const server = block
    .replace('listen 8443', `listen 127.0.0.1:${port}`)
    .replace(':8090', `:${nodePort}`)
    .replaceAll(/\/etc\/ssl\/\w+/g, directory)
  const paths = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map(
    (name) => `${name}_temp_path ${pathInDirectory(name)};`,
  )
  copyFileSync('/etc/nginx/proxy_params', pathInDirectory('proxy_params'))
  writeFileSync(
    pathInDirectory('nginx.conf'),
    `daemon off; pid ${pathInDirectory('nginx.pid')}; events {}
    http { access_log off; ${paths.join(' ')} ${server} }`,
  )
  await runServer(
    port,
    'nginx',
    '-c',
    pathInDirectory('nginx.conf'),
    '-e',
    pathInDirectory('nginx.log'),
  )
  return `https://127.0.0.1:${port}/`
}

/**
 * Runs a CLI command in a process that trusts the test certificate, and returns all of its output.
 */
async function lampfield(url: string, ...commandArgs: string[]): Promise<string> {
  const args = [
    await bundle('src/app/cli/main.ts'),
    ...commandArgs,
    '--node',
    url,
    '--token-file',
    pathInDirectory('token'),
  ]
  const env = { NODE_EXTRA_CA_CERTS: pathInDirectory('pbx1.pem') }
  return new Promise((resolve) =>
    execFile(process.execPath, args, { env }, (_error, out, err) => resolve(out + err)),
  )
}

const documentedProxies = [
  ['Apache', () => startApache(apacheExample)],
  ['nginx', () => startNginx(nginxExample)],
] as const
const plainApache = [
  'Apache with its defaults',
  () => startApache('ProxyPass /lamps/ http://127.0.0.1:8090/'),
] as const

const passwordFile = pathInDirectory('passwords')
const apacheTokenLine = example('web-ui.md', 'RequestHeader').replace('TOKEN', token)
const nginxTokenLine = example('web-ui.md', 'proxy_set_header').replace('TOKEN', token)
const apacheWithPasswords = `${apacheExample}
  <Location /lamps/>
    AuthType Basic
    AuthName lamps
    AuthUserFile ${passwordFile}
    Require valid-user
    ${apacheTokenLine}
  </Location>`
const nginxWithPasswords = nginxExample.replace(
  'location / {',
  `$& auth_basic lamps; auth_basic_user_file ${passwordFile}; ${nginxTokenLine}`,
)

describe('a reverse proxy', () => {
  test.for([
    ['Apache', () => startApache(apacheWithPasswords)],
    ['nginx', () => startNginx(nginxWithPasswords)],
  ] as const)('%s can ask for passwords of its own', async ([, start]) => {
    writeFileSync(
      passwordFile,
      `ann:${execFileSync('openssl', ['passwd', '-apr1', 'hers']).toString()}`,
    )
    const url = await start()
    await using page = await browser.newPage({ ignoreHTTPSErrors: true })
    expect((await page.request.get(url)).status()).toBe(401)

    await page.goto(url.replace('//', '//ann:hers@'))
    await page.locator('.page.live .lamp[data-device="PJSIP/100"]').waitFor()
  })

  test.for([...documentedProxies, plainApache])(
    'the web UI works behind %s',
    async ([name, start]) => {
      const page = await browser.newPage({
        ignoreHTTPSErrors: true,
        httpCredentials: { username: 'anyone', password: token },
      })
      onTestFinished(() => page.close())
      await page.goto(await start())

      await page.getByLabel('Device', { exact: true }).fill(name)
      await page.getByRole('button', { name: 'Set', exact: true }).click()
      await page.locator(`.lamp[data-device="Custom:${name}"][data-state=INUSE]`).waitFor()

      await page.locator('.lamp[data-device="PJSIP/100"]').click()
      await expect
        .poll(() => page.getByRole('dialog').innerText())
        .toContain('Only one server reports it.')
    },
  )

  test.for([...documentedProxies, plainApache])('commands work behind %s', async ([, start]) => {
    const url = await start()
    expect(await lampfield(url, 'get', 'PJSIP/100')).toBe('INUSE\n')

    await pbx.client.requestBulk('deleteValues', { query: { family: 'book' } })
    await lampfield(url, 'db', 'import', pathInDirectory('book.csv'))
    expect(await pbx.client.request('listValues', { query: { family: 'book' } })).toHaveLength(2000)
  })

  test.for(documentedProxies)(
    '%s passes on keys that look like parts of a URL',
    async ([, start]) => {
      const url = await start()

      for (const device of ['Local/1@a/../b', 'Local//50% ?#ä']) {
        await lampfield(url, 'set', device, 'BUSY')
        expect(pbx.node.get('device_state', device), device).toBe('BUSY')
        await pbx.node.unset('device_state', device)
      }
    },
  )

  fullTest.for(documentedProxies)(
    'a command says that %s cannot reach its node',
    async ([, start]) => {
      const url = await start()
      await pbx.server.configureHttp(undefined)
      onTestFinished(serveHttp)

      expect(await lampfield(url, 'members')).toMatch(
        /proxy .* gets no answer from its node \(HTTP 50/,
      )
    },
  )

  fullTest(
    'an import that is too large for nginx is refused with the setting to raise',
    async () => {
      const url = await startNginx(nginxExample.replace(/client_max_body_size.*/, ''))

      expect(await lampfield(url, 'db', 'import', pathInDirectory('book.csv'))).toContain(
        'client_max_body_size',
      )
    },
  )

  fullTest('Apache redirects to the web UI if the trailing slash is missing', async () => {
    const url = await startApache(apacheExample)
    const page = await browser.newPage({ ignoreHTTPSErrors: true })
    onTestFinished(() => page.close())

    const response = await page.request.get(url.slice(0, -1))
    expect(response.url()).toBe(url)
  })
})
