/** The page and the commands behind Debian's Apache and nginx, configured as in the manual. */
import { execFile, execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { chmodSync, copyFileSync, writeFileSync } from 'node:fs'
import { connect } from 'node:net'
import { join } from 'node:path'
import { chromium, type Browser } from 'playwright-core'
import { afterAll, beforeAll, describe, expect, onTestFinished, test as anyTest, vi } from 'vitest'
import { bundle } from '../../support/bundle.ts'
import { ServedNode } from '../../support/served-node.ts'
import { freePort, has, makeDirectory } from '../../support/machine.ts'
import { example, root } from '../../support/manual-pages.ts'

const test = anyTest.runIf(has('apache2', 'nginx', 'openssl', 'chromium'))

const directory = makeDirectory()
const file = (name: string): string => join(directory, name)
const token = 'the-token-behind-the-proxy'
const apacheExample = example('monitoring.md', 'ProxyPass')
const nginxExample = example('monitoring.md', 'proxy_pass')
let browser: Browser
let pbx: ServedNode
let nodePort: number

const serveHttp = (): Promise<void> =>
  pbx.server.useHttp({ host: '127.0.0.1', port: nodePort, tokenFile: file('token') })

beforeAll(async () => {
  execFileSync('npm', ['run', '--silent', 'build:page'], { cwd: root })
  // Under root, the workers of both servers run as another user.
  chmodSync(directory, 0o755)
  const request = 'req -x509 -newkey rsa:2048 -nodes -keyout pbx1.key -out pbx1.pem -subj /CN=pbx1'
  execFileSync('openssl', [...request.split(' '), '-addext', 'subjectAltName=IP:127.0.0.1'], {
    cwd: directory,
    stdio: 'pipe',
  })
  writeFileSync(file('token'), token, { mode: 0o600 })
  const rows = Array.from({ length: 2000 }, (_, n) => `book,${n},${'x'.repeat(900)}\n`)
  writeFileSync(file('book.csv'), `family,key,value\n${rows.join('')}`)

  browser = await chromium.launch({ executablePath: '/usr/bin/chromium' })
  pbx = await ServedNode.start('pbx1')
  nodePort = await freePort()
  await serveHttp()
  await pbx.node.set('device_state', 'PJSIP/100', 'INUSE')
})
afterAll(async () => {
  await browser.close()
  await pbx[Symbol.asyncDispose]()
})

/** Runs a server until the end of the test, and resolves when it listens. */
async function serve(port: number, command: string, ...args: string[]): Promise<void> {
  // It gets a process group, because after SIGTERM Apache waits 10 s for an open event stream.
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

/** Resolves with the address of the page. */
async function apache(lines: string): Promise<string> {
  const port = await freePort()
  const modules = 'mpm_event authz_core alias ssl proxy proxy_http'.split(' ')
  writeFileSync(
    file('apache.conf'),
    `${modules.map((name) => `Include /etc/apache2/mods-available/${name}.load`).join('\n')}
    ServerName pbx1
    User www-data
    Group www-data
    DefaultRuntimeDir ${directory}
    PidFile ${file('apache.pid')}
    ErrorLog ${file('apache.log')}
    Listen 127.0.0.1:${port}
    <VirtualHost *>
      SSLEngine on
      SSLCertificateFile ${file('pbx1.pem')}
      SSLCertificateKeyFile ${file('pbx1.key')}
      ${lines.replace(':8090', `:${nodePort}`)}
    </VirtualHost>`,
  )
  await serve(port, 'apache2', '-f', file('apache.conf'), '-DFOREGROUND')
  return `https://127.0.0.1:${port}/lamps/`
}

/** Resolves with the address of the page. */
async function nginx(block: string): Promise<string> {
  const port = await freePort()
  const server = block
    .replace('listen 8443', `listen 127.0.0.1:${port}`)
    .replace(':8090', `:${nodePort}`)
    .replaceAll(/\/etc\/ssl\/\w+/g, directory)
  const paths = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map(
    (name) => `${name}_temp_path ${file(name)};`,
  )
  copyFileSync('/etc/nginx/proxy_params', file('proxy_params'))
  writeFileSync(
    file('nginx.conf'),
    `daemon off; pid ${file('nginx.pid')}; events {}
    http { access_log off; ${paths.join(' ')} ${server} }`,
  )
  await serve(port, 'nginx', '-c', file('nginx.conf'), '-e', file('nginx.log'))
  return `https://127.0.0.1:${port}/`
}

/** Runs a command in a process that trusts the certificate, and resolves with all its output. */
async function lampfield(url: string, ...words: string[]): Promise<string> {
  const args = [
    await bundle('src/cli/main.ts'),
    ...words,
    '--node',
    url,
    '--token-file',
    file('token'),
  ]
  const env = { NODE_EXTRA_CA_CERTS: file('pbx1.pem') }
  return new Promise((resolve) =>
    execFile(process.execPath, args, { env }, (_error, out, err) => resolve(out + err)),
  )
}

const documented = [
  ['Apache', () => apache(apacheExample)],
  ['nginx', () => nginx(nginxExample)],
] as const
const plainApache = [
  'Apache with its defaults',
  () => apache('ProxyPass /lamps/ http://127.0.0.1:8090/'),
] as const

describe('a reverse proxy', () => {
  test.for([...documented, plainApache])('the page works behind %s', async ([name, start]) => {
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
  })

  test.for([...documented, plainApache])('commands work behind %s', async ([, start]) => {
    const url = await start()
    expect(await lampfield(url, 'get', 'PJSIP/100')).toBe('INUSE\n')

    await pbx.client.deleteValues('book')
    await lampfield(url, 'db', 'import', file('book.csv'))
    expect(await pbx.client.values('book')).toHaveLength(2000)
  })

  test.for(documented)('%s passes on keys that look like parts of a URL', async ([, start]) => {
    const url = await start()

    for (const device of ['Local/1@a/../b', 'Local//50% ?#ä']) {
      await lampfield(url, 'set', device, 'BUSY')
      expect(pbx.node.get('device_state', device), device).toBe('BUSY')
      await pbx.node.unset('device_state', device)
    }
  })

  test.for(documented)('a command says that %s cannot reach its node', async ([, start]) => {
    const url = await start()
    await pbx.server.useHttp(undefined)
    onTestFinished(serveHttp)

    expect(await lampfield(url, 'members')).toMatch(
      /proxy .* gets no answer from its node \(HTTP 50/,
    )
  })

  test('an import that is too large for nginx is refused with the setting to raise', async () => {
    const url = await nginx(nginxExample.replace(/client_max_body_size.*/, ''))

    expect(await lampfield(url, 'db', 'import', file('book.csv'))).toContain('client_max_body_size')
  })

  test('Apache redirects to the page if the trailing slash is missing', async () => {
    const url = await apache(apacheExample)
    const page = await browser.newPage({ ignoreHTTPSErrors: true })
    onTestFinished(() => page.close())

    const response = await page.request.get(url.slice(0, -1))
    expect(response.url()).toBe(url)
  })
})
