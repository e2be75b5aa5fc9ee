/**
 * Checks that an embedded node is safe for its host application: it causes no uncaught errors, and
 * leaves no open handles after it has stopped.
 */
import { execFileSync, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readlinkSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test, type TestContext } from 'vitest'
import { fullDescribe, fullTest } from '../../support/full-level.ts'
import { sharedKeyFile } from '../../support/home.ts'
import { createHosts, ip } from '../../support/lan.ts'
import { hasPrerequisites, makeTempDirectory } from '../../support/machine.ts'
import { example, root } from '../../support/manual-pages.ts'
import { sleep, until } from '../../support/wait.ts'
import type { ProcessContext } from '../../support/server-process.ts'
import { hasJoined, NodeProcess, startCluster } from '../../support/servers.ts'

const directory = makeTempDirectory()

/** Writes files that `ip netns exec` mounts over those in /etc, for processes on the given host. */
function writeEtcFiles(
  t: TestContext,
  host: string,
  files: Readonly<Record<string, string>>,
): void {
  mkdirSync(`/etc/netns/${host}`, { recursive: true })
  t.onTestFinished(() => rmSync(`/etc/netns/${host}`, { recursive: true }))
  for (const [name, text] of Object.entries(files)) {
    writeFileSync(`/etc/netns/${host}/${name}`, text)
  }
}

describe('no error escapes into the application', () => {
  /**
   * Starts two nodes, and returns a helper that checks that they survive an injected fault. An
   * uncaught error or unhandled rejection would terminate a node's process, which fails the next
   * call to it.
   */
  async function startPair(t: TestContext): Promise<{
    pid: number
    expectSurvives(key: string, injectFault: FaultInjector): Promise<void>
  }> {
    const [localHost, remoteHost] = createHosts(t, 2)
    writeEtcFiles(t, localHost, { hosts: '10.77.0.2 other.example\n' })
    const dataDirectory = mkdtempSync(join(directory, 'data-'))
    const [server, other] = await Promise.all([
      NodeProcess.start(t, {
        host: localHost,
        mdns: true,
        peers: ['other.example'],
        dataDirectory,
      }),
      NodeProcess.start(t, { host: remoteHost, mdns: true }),
    ])
    await server.until(hasJoined, 2)
    const write = async ({ node }: ProcessContext, key: string): Promise<void> =>
      node.set('device_state', key, 'INUSE').catch((error: { readonly code: string }) => {
        if (error.code !== 'not-kept') throw error
      })
    return {
      pid: await server.run(() => process.pid),
      async expectSurvives(key, injectFault) {
        await injectFault(async () => {
          await server.run(write, `Custom:${key} here`)
          await server.run(({ node }) => node.usePeers([]))
          await server.run(({ node }) => node.usePeers(['other.example']))
          await other.run(({ node }) => node.stop().then(() => node.start({ waitForJoin: false })))
          await other.run(write, `Custom:${key} there`)
        })
        for (const nodeProcess of [server, other]) {
          await nodeProcess.until(
            ({ node }, pattern) => node.list('device_state', pattern).length === 2,
            `Custom:${key} *`,
          )
        }
        await server.until(({ node }) => node.members()[0]!.alarms.length === 0)
      },
    }
  }

  /**
   * Keeps a fault active while it runs `work`, in which the nodes write, resolve a name and
   * reconnect.
   */
  type FaultInjector = (work: () => Promise<void>) => Promise<void>

  fullTest('when the process has no file descriptor for six seconds', async (t) => {
    if (!hasPrerequisites('prlimit')) t.skip()
    const { pid, expectSurvives } = await startPair(t)
    const limit = (count: number): void =>
      void execFileSync('prlimit', [`--pid=${pid}`, `--nofile=${count}:`])
    await expectSurvives('descriptors', async (work) => {
      limit(3)
      await Promise.all([work(), sleep(6000)])
      limit(1000)
    })
  })

  fullTest('when file descriptors run out while the node starts, or just after', async (t) => {
    if (!hasPrerequisites('prlimit')) t.skip()
    const [host] = createHosts(t, 1)
    const server = await NodeProcess.start(t, { host, mdns: true })
    execFileSync('prlimit', [`--pid=${await server.run(() => process.pid)}`, '--nofile=200:'])
    await server.run(async ({ node }) => {
      const { openSync, closeSync } = process.getBuiltinModule('fs')
      const { setTimeout: sleep } = process.getBuiltinModule('timers/promises')
      const openDescriptors: number[] = []
      const leaveFree = (count: number): void => {
        try {
          for (;;) openDescriptors.push(openSync('/dev/null', 'r'))
        } catch {
          for (const descriptor of openDescriptors.splice(0, count)) closeSync(descriptor)
        }
      }
      const querySocket = process.getBuiltinModule('dgram').createSocket('udp4').bind(0)
      for (let count = 0; count <= 8; count += 1) {
        await node.stop()
        leaveFree(count)
        await node.start({ waitForJoin: false }).catch(() => {})
        await sleep(100)
      }
      leaveFree(0)
      // Send an empty DNS query, so that mDNS handles a packet while no file descriptor is free.
      querySocket.send(Buffer.alloc(12), 5353, '127.0.0.1')
      await sleep(6000)
      leaveFree(200)
    })
    expect(await server.run(hasJoined, 1)).toBe(true)
  })

  test('when both the mDNS port and the listening port are in use', async (t) => {
    const [host] = createHosts(t, 1)
    const server = await NodeProcess.start(t, { host, mdns: true })
    await server.run(async ({ node }) => {
      await node.stop()
      const { once: onceIn } = process.getBuiltinModule('events')
      await onceIn(process.getBuiltinModule('dgram').createSocket('udp4').bind(5353), 'listening')
      await onceIn(process.getBuiltinModule('net').createServer().listen(4001), 'listening')
      await node.start({ waitForJoin: false })
    })
    expect(await server.run(hasJoined, 1)).toBe(true)
  })

  /**
   * The faults to inject: the system calls, the error they return, and optionally the files to
   * which this is limited. Reads and writes must be limited, because Node.js itself cannot run
   * without them.
   */
  const syscallFaults: readonly [calls: string, error: string, files?: RegExp][] = [
    ['socket', 'EMFILE'],
    ['accept4,socketpair,pipe2,openat', 'EMFILE'],
    ['connect', 'ENETUNREACH'],
    ['sendto,sendmsg,sendmmsg', 'ENETUNREACH'],
    ['bind,setsockopt', 'ENOBUFS'],
    ['getsockname,getpeername', 'ENOBUFS'],
    ['write,writev,shutdown', 'ENOBUFS', /^socket:/],
    ['read,recvmsg,recvmmsg', 'EIO', /^socket:/],
    ['write', 'ENOSPC', /\/store\//],
    ['fsync,fdatasync,rename', 'EIO'],
  ]

  fullTest(
    'when each system call fails in turn, and the cluster converges afterwards',
    async (t) => {
      if (!hasPrerequisites('strace')) t.skip()
      const { pid, expectSurvives } = await startPair(t)
      for (const [calls, error, files] of syscallFaults) {
        // Skip descriptors 0 to 3, which are the standard streams and the IPC channel to this test.
        const descriptors = readdirSync(`/proc/${pid}/fd`).filter((number) => Number(number) > 3)
        const paths = descriptors
          .map((number) => readLinkOrEmpty(`/proc/${pid}/fd/${number}`))
          .filter((path) => files?.test(path))
        await expectSurvives(`${calls}-${error}`, async (work) => {
          // The `?` prefix makes strace ignore calls that do not exist on this CPU architecture.
          const set = calls.replaceAll(/\w+/g, '?$&')
          const filter = [
            `--trace=${set}`,
            `--inject=${set}:error=${error}`,
            ...paths.map((path) => `--trace-path=${path}`),
          ]
          const strace = spawn('strace', ['--follow-forks', `--attach=${pid}`, ...filter], {
            stdio: ['ignore', 'ignore', 'pipe'],
          })
          t.onTestFinished(() => void strace.kill('SIGKILL'))
          const seen = new Set<string>()
          strace.stderr.on('data', (data) =>
            ['attached', 'INJECTED'].forEach(
              (word) => String(data).includes(word) && seen.add(word),
            ),
          )
          await until(() => seen.has('attached'))
          await work()
          await until(() => seen.has('INJECTED'))
          // Keep the fault active for over a second, so that the node's periodic timers also run into
          // it.
          await sleep(1200)
          strace.kill()
          await once(strace, 'exit')
        })
      }
    },
  )

  /** Returns the target of a /proc file descriptor link, or '' if the file has just been closed. */
  function readLinkOrEmpty(path: string): string {
    try {
      return readlinkSync(path)
    } catch {
      return ''
    }
  }
})

describe('no handle outlives the stop', () => {
  /**
   * Stops the node, and returns the handles that still keep the event loop alive three seconds
   * later. The operations that the tests start would take at least twice that long to finish by
   * themselves.
   */
  async function handlesAfterStop({ node }: ProcessContext): Promise<string[]> {
    await node.stop()
    process.channel!.unref()
    return new Promise((resolve) => {
      process.once('beforeExit', () => resolve([]))
      setTimeout(() => resolve(['held by', ...process.getActiveResourcesInfo()]), 3000).unref()
    })
  }

  test('of a node whose name server is silent, which blocks no lookup of the application', async (t) => {
    const [host] = createHosts(t, 1)
    writeEtcFiles(t, host, {
      'resolv.conf': 'nameserver 127.0.0.1\noptions timeout:30\n',
      hosts: '10.77.0.7 database.example\n',
    })
    const server = await NodeProcess.start(t, { host })
    const address = await server.run(async ({ node }) => {
      const silent = process.getBuiltinModule('dgram').createSocket('udp4').bind(53).unref()
      node.usePeers(['a.example', 'b.example', 'c.example', 'd.example'])
      await new Promise((resolve) => silent.once('message', resolve))
      const late = new Promise((resolve) => setTimeout(resolve, 10_000, 'no answer').unref())
      return Promise.race([
        process.getBuiltinModule('dns').promises.lookup('database.example'),
        late,
      ])
    })
    expect(address).toEqual({ address: '10.77.0.7', family: 4 })
    expect(await server.run(handlesAfterStop)).toEqual([])
  })

  test('of a node with a silent peer, pending calls and stalled handshakes', async (t) => {
    const [server, frozen] = await startCluster(t, [{ heartbeatMs: 3000 }, { heartbeatMs: 3000 }])
    frozen.signal('SIGSTOP')
    await server.run(async ({ node }) => {
      const net = process.getBuiltinModule('net')
      const silentServer = net
        .createServer((socket) => socket.on('error', () => {}).unref())
        .unref()
      await new Promise<void>((resolve) => silentServer.listen(0, '127.0.0.1', resolve))
      node.usePeers([`127.0.0.1:${(silentServer.address() as { port: number }).port}`])
      await new Promise((resolve) => silentServer.once('connection', resolve))
      const port = Number(node.addresses()[0]!.split('/')[4])
      net
        .connect(port, '127.0.0.1')
        .on('error', () => {})
        .unref()
      await node.set('device_state', 'Custom:brief', 'INUSE', { ttlMs: 60_000 })
      for (const call of [
        node.check(),
        node.settled(),
        node.roundTrips(),
        node.until(() => false),
      ]) {
        call.catch(() => {})
      }
      await new Promise((resolve) => setTimeout(resolve, 100))
    })
    expect(await server.run(handlesAfterStop)).toEqual([])
  })

  test('of a node that probes the port of a server that has gone', async (t) => {
    if (!hasPrerequisites('root', 'ip', 'nft')) t.skip()
    const [localHost, remoteHost] = createHosts(t, 2)
    const [server, other] = await startCluster(t, [{ host: localHost }, { host: remoteHost }])
    ip(
      `netns exec ${remoteHost} nft table inet t { chain c { type filter hook input priority 0 ; tcp flags syn drop ; } ; }`,
    )
    other.signal('SIGKILL')
    await server.until(({ node }) => node.members()[1]?.connected === false)
    expect(await server.run(handlesAfterStop)).toEqual([])
  })

  test('of a node that has just sent its first mDNS query', async (t) => {
    const [host] = createHosts(t, 1)
    const server = await NodeProcess.start(t, { host, mdns: true })
    expect(await server.run(handlesAfterStop)).toEqual([])
  })

  test('of a node that is written to while it stops', async (t) => {
    const server = await NodeProcess.start(t, { mdns: false })
    await server.run(async ({ node }) => {
      const stopped = node.stop()
      await node.set('device_state', 'Custom:late', 'INUSE', { ttlMs: 60_000 }).catch(() => {})
      await stopped
    })
    expect(await server.run(handlesAfterStop)).toEqual([])
  })
})

describe('a peer is found by its name without getent', () => {
  async function findByName(
    t: TestContext,
    server: NodeProcess,
    remoteHost: string,
  ): Promise<void> {
    await NodeProcess.start(t, { host: remoteHost })
    await server.run(({ node }) => node.usePeers(['other.example']))
    await expect.poll(() => server.run(hasJoined, 2), { timeout: 20_000 }).toBe(true)
  }

  test('under the permission model of Node.js', async (t) => {
    const [localHost, remoteHost] = createHosts(t, 2)
    writeEtcFiles(t, localHost, { hosts: '10.77.0.2 other.example\n' })
    const nodeFlags = [
      '--permission',
      '--allow-net',
      `--allow-fs-read=${root}/*`,
      `--allow-fs-read=${sharedKeyFile()}`,
      '--no-warnings',
    ]
    await findByName(t, await NodeProcess.start(t, { host: localHost, nodeFlags }), remoteHost)
  })

  test('if getent does not know ahosts', async (t) => {
    const [localHost, remoteHost] = createHosts(t, 2)
    writeEtcFiles(t, localHost, { hosts: '10.77.0.2 other.example\n' })
    const getent = join(directory, 'getent')
    writeFileSync(getent, '#!/bin/sh\necho "Unknown database: $1" >&2\nexit 1\n', { mode: 0o755 })

    // The bind mount affects only this process, because `ip netns exec` gave it its own mount
    // namespace.
    const server = await NodeProcess.start(t, { host: localHost })
    const pid = await server.run(() => process.pid)
    const mount = ['mount', '--bind', getent, '/usr/bin/getent']
    execFileSync('nsenter', [`--target=${pid}`, '--mount', ...mount])
    await findByName(t, server, remoteHost)
  })
})

describe('the lookup of peer names', () => {
  test('uses the search domain', async (t) => {
    const [localHost, remoteHost] = createHosts(t, 2)
    writeEtcFiles(t, localHost, { 'resolv.conf': 'nameserver 10.77.0.2\nsearch office.example\n' })
    const other = await NodeProcess.start(t, { host: remoteHost })
    await other.run(() => {
      const socket = process
        .getBuiltinModule('dgram')
        .createSocket('udp4', (query, { port, address }) => {
          const end = query.indexOf(0, 12) + 5
          const isKnown = query.includes('\x04pbx2\x06office\x07example\0\0\x01')
          const head = Buffer.from([
            query[0]!,
            query[1]!,
            0x81,
            0x80,
            0,
            1,
            0,
            Number(isKnown),
            0,
            0,
            0,
            0,
          ])
          const record = Buffer.from(
            isKnown ? [0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 60, 0, 4, 10, 77, 0, 2] : [],
          )
          socket.send([head, query.subarray(12, end), record], port, address)
        })
      socket.bind(53)
    })
    const server = await NodeProcess.start(t, { host: localHost, peers: ['pbx2'] })
    await expect.poll(() => server.run(hasJoined, 2)).toBe(true)
  })

  test('spawns at most one process per turn of the event loop, for 200 names', async (t) => {
    const [host] = createHosts(t, 1)
    const names = Array.from({ length: 200 }, (_, index) => `pbx${index}.example`)
    writeEtcFiles(t, host, { hosts: names.map((name) => `10.77.0.1 ${name}\n`).join('') })
    const server = await NodeProcess.start(t, { host })

    const maxSpawnsPerTurn = await server.run(async ({ node }, peers) => {
      const { setImmediate: nextTurn } = process.getBuiltinModule('timers/promises')
      let started = 0
      process.getBuiltinModule('diagnostics_channel').subscribe('child_process', () => {
        started += 1
      })

      node.usePeers(peers)
      let most = 0
      for (let before = 0; before < peers.length;) {
        await nextTurn()
        most = Math.max(most, started - before)
        before = started
      }
      return most
    }, names)
    expect(maxSpawnsPerTurn).toBe(1)
  })
})

fullDescribe('a node whose cable is pulled', () => {
  test('suggests checking the cable', async (t) => {
    const [host] = createHosts(t, 1)
    // Take the switch port down, which leaves the host's interface with an address but no carrier.
    ip(`-n ${host.replace(/-1$/, '')} link set port0 down`)
    const server = await NodeProcess.start(t, { host, mdns: true })
    await expect
      .poll(() => server.run(({ warnings }) => warnings))
      .toEqual([expect.stringMatching(/only a loopback address\. Check the cable/)])
  })
})

describe('a bundled application', () => {
  test('runs if LevelDB is external as the manual says, and otherwise prints the remedy', () => {
    const cwd = mkdtempSync(join(directory, 'app-'))
    const [modules, recipe] = [
      join(cwd, 'node_modules'),
      example('library-deployment.md', 'npx esbuild'),
    ]
    mkdirSync(join(modules, 'lampfield'), { recursive: true })
    writeFileSync(join(modules, 'lampfield/index.ts'), `export * from '${root}/src/index.ts'`)
    for (const name of ['classic-level', '.bin']) {
      symlinkSync(join(root, 'node_modules', name), join(modules, name))
    }
    writeFileSync(join(cwd, 'app.ts'), example('library.md', 'entries.reduce'))
    const run = (build: string): { stdout: string; stderr: string } =>
      spawnSync('sh', ['-ec', `${build}\nnode app.mjs`], { cwd, encoding: 'utf8' })
    expect(run(recipe).stdout).toBe('0.5\n')
    const { stderr } = run(recipe.replace('--external:classic-level', ''))
    expect(stderr).toMatch(
      /^LampfieldError: the package classic-level.* cannot be loaded .*--external:classic-level/m,
    )
  })
})
