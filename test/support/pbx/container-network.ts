/**
 * Imitates a container engine with namespaces: a network with a DNS server, and a fresh system for
 * each container.
 */
import { spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs'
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
const socket = dgram.createSocket('udp4').on('message', (data, { address, port }) => {
  const { id, questions } = packet.decode(data)
  const [{ name, type }] = questions
  const key = name.endsWith('.svc.test') ? name.slice(0, -9) : process.argv[2] === 'Docker' && name
  const found = JSON.parse(fs.readFileSync(process.argv[1]))[key] ?? []
  const answers = type === 'A' ? found.map((data) => ({ name, type, ttl: 0, data })) : []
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
  readonly #freeHosts: string[]
  readonly #addressesByName: Record<string, string[]> = {}
  readonly #namesFile = join(mkdtempSync(join(tmpdir(), 'lampfield-names-')), 'names.json')
  #count = 0

  /** `capacity` is the maximum number of containers that can exist at the same time. */
  constructor(
    readonly lifetime: Lifetime,
    capacity: number,
    engine: 'Docker' | 'Kubernetes' = 'Kubernetes',
  ) {
    const [host, ...others] = new Lan(lifetime, 1 + capacity).hosts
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
    })
  }

  /**
   * Creates a container with new IP and MAC addresses, and adds it to the DNS records of `name`.
   */
  async create(name: string, template: PbxTemplate, hasAsterisk: boolean): Promise<Container> {
    const [host, number] = [this.#freeHosts.shift()!, (this.#count += 1)]
    const address = `10.77.0.${10 + (number % 240)}`
    ip(`-n ${host} address flush dev eth0`)
    ip(
      `-n ${host} link set eth0 address 06:${randomBytes(5).toString('hex').match(/../g)!.join(':')}`,
    )
    ip(`-n ${host} address add ${address}/24 dev eth0`)
    const cleanups: (() => void | Promise<void>)[] = []
    const [system] = await startPbxServers(
      { onTestFinished: (end) => void cleanups.push(end) },
      [template],
      [host],
      false,
    )
    await system!.run(
      `hostname ${name}-${number}; rm -f /etc/resolv.conf; printf 'nameserver 10.77.0.1\\nsearch svc.test\\n' >/etc/resolv.conf`,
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
  const child = system.spawn([
    'sh',
    '-c',
    `echo $$ >/run/pid; exec ${lampfield} ${args.join(' ')} 2>&1`,
  ])
  let log = ''
  child.stdout!.on('data', (chunk) => (log += chunk))
  const exit = once(child, 'exit')
  return {
    log: () => log,
    /** Runs a CLI command and returns its output, followed by `exit N` if it fails. */
    exec: (command: string) => system.run(`${lampfield} ${command} 2>&1 || echo "exit $?"`),
    async terminate(): Promise<void> {
      await system.run('kill $(cat /run/pid)')
      await exit
    },
  }
}
