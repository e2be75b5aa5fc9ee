/**
 * Imitates a container engine with namespaces: a network with a DNS server, and a fresh system for
 * each container.
 */
import { execFileSync, spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { existsSync, mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { ip, Lan, type Lifetime } from '../lan.ts'
import { read, root } from '../manual-pages.ts'
import { startPbxServers, type PbxTemplate, type PbxServer } from './server.ts'

/**
 * A DNS server that answers from a JSON file of addresses by name. Like Kubernetes, it resolves a
 * name only with the search domain, unless it imitates Docker, which also resolves the bare name.
 */
const nameServerScript = `const packet = require('dns-packet')
const socket = dgram.createSocket('udp6').on('message', (data, { address, port }) => {
  const { id, questions } = packet.decode(data)
  const [{ name, type }] = questions
  const key = name.endsWith('.svc.test') ? name.slice(0, -9) : process.argv[2] === 'Docker' && name
  const found = JSON.parse(fs.readFileSync(process.argv[1]))[key] ?? []
  const answers = found
    .filter((data) => type === (net.isIPv6(data) ? 'AAAA' : 'A'))
    .map((data) => ({ name, type, ttl: 0, data }))
  const flags = packet.AUTHORITATIVE_ANSWER | packet.RECURSION_AVAILABLE | (found.length > 0 ? 0 : 3)
  socket.send(packet.encode({ id, type: 'response', flags, questions, answers }), port, address)
})
socket.bind(53)`

/** The arguments, environment and user with which `lampfield` runs in a container. */
export interface ProcessOptions {
  readonly args: readonly string[]
  readonly env: Readonly<Record<string, string>>
  /** Defaults to the user of the container image. */
  readonly user?: { readonly uid: number; readonly gid: number }
  readonly group?: number
}

export interface Container {
  readonly system: PbxServer
  readonly address: string
  /** Removes the container from DNS, and kills all of its processes. */
  remove(): Promise<void>
}

export class ContainerNetwork {
  readonly #volumes = mkdtempSync(join(tmpdir(), 'lampfield-volumes-'))
  readonly #freeHosts: string[]
  readonly #addressesByName: Record<string, string[]> = {}
  readonly #namesFile = join(mkdtempSync(join(tmpdir(), 'lampfield-names-')), 'names.json')
  #count = 0

  /** `capacity` is the maximum number of containers that can exist at the same time. */
  constructor(
    readonly lifetime: Lifetime,
    capacity: number,
    engine: 'Docker' | 'Kubernetes' = 'Kubernetes',
    readonly family: 'IPv4' | 'IPv6' = 'IPv4',
  ) {
    const [host, ...others] = new Lan(lifetime, 1 + capacity).hosts
    if (family === 'IPv6') ip(`-n ${host} address add ${this.#addressOf(1)}/64 dev eth0 nodad`)
    this.#freeHosts = others
    this.#writeNamesFile()
    const server = spawn(
      'ip',
      ['netns', 'exec', host!, process.execPath, '-e', nameServerScript, this.#namesFile, engine],
      {
        cwd: root,
        stdio: 'inherit',
      },
    )
    lifetime.onTestFinished(() => {
      server.kill('SIGKILL')
      rmSync(join(this.#namesFile, '..'), { recursive: true })
      rmSync(this.#volumes, { recursive: true })
    })
  }

  /**
   * Creates a container with new IP and MAC addresses, and adds it to the DNS records of `name`.
   */
  async create(name: string, template: PbxTemplate, hasAsterisk: boolean): Promise<Container> {
    const [host, number] = [this.#freeHosts.shift()!, (this.#count += 1)]
    const address = this.#addressOf(10 + (number % 240))
    ip(`-n ${host} address flush dev eth0`)
    ip(
      `-n ${host} link set eth0 address 06:${randomBytes(5).toString('hex').match(/../g)!.join(':')}`,
    )
    const suffix = this.family === 'IPv6' ? '/64 nodad' : '/24'
    ip(`-n ${host} address add ${address}${suffix} dev eth0`)
    const cleanups: (() => void | Promise<void>)[] = []
    const [system] = await startPbxServers(
      { onTestFinished: (end) => void cleanups.push(end) },
      [template],
      [host],
      false,
    )
    await system!.run(
      `hostname ${name}-${number}; rm -f /etc/resolv.conf; printf 'nameserver ${this.#addressOf(1)}\\nsearch svc.test\\n' >/etc/resolv.conf`,
    )
    const end = async (): Promise<void> => {
      for (const each of cleanups.splice(0)) await each()
    }
    this.lifetime.onTestFinished(end)
    this.#addressesByName[name] = [...(this.#addressesByName[name] ?? []), address]
    this.#writeNamesFile()
    if (hasAsterisk) await system!.startAsterisk()
    const remove = async (): Promise<void> => {
      this.#addressesByName[name] = this.#addressesByName[name]!.filter((each) => each !== address)
      this.#writeNamesFile()
      await end()
      this.#freeHosts.push(host)
    }
    return { system: system!, address, remove }
  }

  /**
   * Gives a container the files of a named volume. Returns the function that saves them again, which
   * must be called before the container is removed.
   */
  attachVolume({ system }: Container, name: string, path: string): () => void {
    const volume = join(this.#volumes, name)
    const mountPoint = `/proc/${system.pid}/root${path}`
    if (existsSync(volume)) execFileSync('cp', ['-aT', volume, mountPoint])

    return () => {
      rmSync(volume, { recursive: true, force: true })
      execFileSync('cp', ['-aT', mountPoint, volume])
    }
  }

  #addressOf(number: number): string {
    return this.family === 'IPv6' ? `fd77::${number}` : `10.77.0.${number}`
  }

  #writeNamesFile(): void {
    writeFileSync(`${this.#namesFile}.new`, JSON.stringify(this.#addressesByName))
    renameSync(`${this.#namesFile}.new`, this.#namesFile)
  }
}

const imageEnv: Record<string, string> = Object.fromEntries(
  [...read('src/packaging/Dockerfile').matchAll(/^ENV (\w+)=(.*)/gm)].map(([, name, value]) => [
    name,
    value,
  ]),
)
/**
 * The user of the container image. These are the first IDs that Debian assigns to a system user.
 */
export const imageUser = { uid: 100, gid: 101 }

/**
 * Starts `lampfield` in a container. The returned `exec` runs a CLI command as the same user and
 * with the same environment.
 */
export function startProcess(
  { system }: Container,
  { args, env, user = imageUser, group = user.gid }: ProcessOptions,
) {
  const variables = Object.entries({ ...imageEnv, ...env }).map(
    ([name, value]) => `'${name}=${value}'`,
  )
  const lampfield = `setpriv --reuid ${user.uid} --regid ${user.gid} --groups ${group} env ${variables.join(' ')} lampfield`
  // The root file system may be read-only, so the process ID is the first line of the output.
  const child = system.spawn(['sh', '-c', `echo $$; exec ${lampfield} ${args.join(' ')} 2>&1`])
  let log = ''
  child.stdout!.on('data', (chunk) => (log += chunk))
  const exit = once(child, 'exit')
  return {
    log: () => log,
    /** Runs a CLI command and returns its output, followed by `exit N` if it fails. */
    exec: (command: string) => system.run(`${lampfield} ${command} 2>&1 || echo "exit $?"`),
    async terminate(): Promise<void> {
      await system.run(`kill ${Number.parseInt(log, 10)}`)
      await exit
    },
  }
}
