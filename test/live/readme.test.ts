import { execFileSync, spawnSync } from 'node:child_process'
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { beforeAll, expect, test as anyTest } from 'vitest'
import { has } from '../machine.ts'

const test = anyTest.runIf(has('root', 'unshare', 'ip', 'mount', 'curl'))
const root = join(import.meta.dirname, '../..')
const readme = readFileSync(join(root, 'README.md'), 'utf8')
/** Inside the package, so that examples can import it by its name. */
const scratch = join(root, '.artifacts', 'readme')
const blocks = (language: string): string[] =>
  [...readme.matchAll(new RegExp(`\`\`\`${language}\n([^]*?)\`\`\``, 'g'))].map(([, text]) => text!)

/** Runs a script as root of a machine of its own: only loopback, with a copy of /etc, and with an empty home, /tmp and /var/lib. */
function run(script: string): string {
  const prelude = `set -eu
ip link set lo up
mount -t tmpfs tmpfs /mnt
cp -a /etc /mnt/etc
mkdir -p /mnt/etc/asterisk /mnt/etc/systemd/system /mnt/home /mnt/bin /mnt/lampfield
mount --bind /mnt/etc /etc
mount --bind ${root} /mnt/lampfield
mount -t tmpfs tmpfs /tmp
mount -t tmpfs tmpfs /var/lib
ln -s /mnt/lampfield/dist/cli/main.js /mnt/bin/lampfield
printf '#!/bin/sh\\necho "systemctl $*"' > /mnt/bin/systemctl && chmod +x /mnt/bin/systemctl
export HOME=/mnt/home PATH=/mnt/bin:$PATH
cd /mnt/lampfield
`
  const { status, stdout, stderr } = spawnSync(
    'unshare',
    ['--mount', '--net', '--pid', '--fork', '--kill-child', '--mount-proc', 'bash', '-c', prelude + script],
    { encoding: 'utf8', timeout: 290_000, killSignal: 'SIGKILL' },
  )
  expect({ status, output: status === 0 ? '' : stdout + stderr }).toEqual({ status: 0, output: '' })
  return stdout
}

beforeAll(() => {
  execFileSync('npm', ['run', 'build'], { cwd: root })
  rmSync(scratch, { recursive: true, force: true })
  mkdirSync(scratch, { recursive: true })
})

test('the first command runs a node, and the demo tells its story', () => {
  expect(blocks('sh')[0]).toBe('npm ci && npm start\n')
  const output = run(`npm start >/mnt/log 2>&1 &
until grep 'joined the cluster' /mnt/log; do kill -0 $!; sleep 0.2; done
${blocks('sh')[1]}`)
  expect(output).toContain('joined the cluster lampfield')
  expect(output).toContain('8. pbx3 is connected again')
  // Closing its terminal must not leave its nodes behind.
  expect(run('TMPDIR=/mnt/home timeout --signal HUP 3 lampfield demo >/dev/null || ls /mnt/home')).toBe('')
})

test('two nodes on one machine converge as described', () => {
  const [, , start, use] = blocks('sh')
  const nodes = start!.trim().split('\n')
  expect(nodes).toHaveLength(2)
  const output = run(`${nodes.map((command) => `${command} >/dev/null 2>&1 &`).join('\n')}
until npx lampfield check --others 1 --data-dir /tmp/lampfield/a >/dev/null 2>&1; do sleep 0.5; done
${use!.replace('\n', '\nuntil npx lampfield get Custom:mystate --data-dir /tmp/lampfield/b | grep -q INUSE; do sleep 0.2; done\n')}
curl -fsS http://127.0.0.1:8090/ | grep -o '<title>.*</title>'
curl -fsS http://127.0.0.1:8091/api/v1/deviceStates/Custom:mystate`)
  expect(output).toContain('INUSE\nCustom:mystate is INUSE.')
  expect(output).toContain('alpha')
  expect(output).toContain('<title>Lampfield')
  expect(output).toContain('"state":"INUSE"')
})

test('without the Debian package, the commands for a new server work', () => {
  // The setup needs a running Asterisk, and has tests of its own.
  const commands = blocks('sh')[5]!.replace('npm install --global ./lampfield-*.tgz', 'true').replace('asterisk setup', 'asterisk config')
  const output = run(`${commands}
lampfield keygen /etc/lampfield/cluster.key
sed -i 's/^;* *mode = .*/mode = bridge/; s/^;* *key_file = .*/key_file = \\/etc\\/lampfield\\/cluster.key/' /etc/lampfield/lampfield.conf
lampfield config check
cat /etc/systemd/system/lampfield.service`)
  for (const text of ['enable --now lampfield', 'type=outbound-publish', 'ExecStart=']) expect(output).toContain(text)
})

test('the examples for TypeScript run', () => {
  const [program, ...others] = blocks('ts')
  // It does not end by itself, and has a test of its own with three servers.
  expect(readFileSync(join(root, 'test/examples/slots.ts'), 'utf8')).toContain(program)
  const files = others.map((text, number) => {
    const name = `example${number}.ts`
    writeFileSync(join(scratch, name), text)
    return name
  })
  expect(files).toHaveLength(1)
  expect(run(files.map((file) => `npx tsx .artifacts/readme/${file}`).join('\n'))).toMatch(/^\d+\n\d+\n$/)
})
