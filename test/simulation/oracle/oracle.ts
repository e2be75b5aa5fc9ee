/**
 * Records what all servers publish and show, and puts each observation to every invariant at once,
 * so that no short error escapes.
 */
import { AssertionError } from 'node:assert'
import type { Node } from '../../../src/cluster/node.ts'
import type { ChangeEvent, EntryEvent, MemberEvent } from '../../../src/cluster/views.ts'
import { invariants, type Observation } from './invariants.ts'
import {
  callPrefix,
  isLasting,
  isSame,
  partsOf,
  textOf,
  type Publication,
  type Saved,
  type Server,
} from './server.ts'
import type { World } from './world.ts'

const sweepPauseMs = 250
const numbered = Object.entries(invariants)

export class Oracle {
  /**
   * They wait for the end of the present step, so that `publish` has noted what a server sets in
   * it.
   */
  readonly #events: (() => void)[] = []
  #publicationCount = 0
  #sweptAt = 0

  constructor(
    readonly world: World,
    readonly log: (...what: readonly unknown[]) => void,
  ) {}

  /** Starts a server with what its disk holds. */
  async start(server: Server, prepare?: () => void): Promise<void> {
    const { disk } = server.virtual
    server.life += 1
    server.shown = new Map()
    server.seen = new Map()
    if (disk.size === 0) server.lasting.clear()
    this.#restore(server)

    const saved = (disk.get('incarnation') as number | undefined) ?? 0
    await server.virtual.start({ prepare: async () => prepare?.() }, (node) => {
      this.#listen(server, node)
      server.status = 'running'
      server.startedAt = this.world.now
      this.world.disturb()
    })

    const incarnation = disk.get('incarnation') as number
    server.isOutranked = Math.max(saved, incarnation) < server.highestIncarnation
    server.incarnation = incarnation
    server.highestIncarnation = Math.max(incarnation, server.highestIncarnation)
    this.check()
  }

  /** The server ends, and may have promised to return. */
  end(server: Server, returnMs = 0): void {
    const { world } = this
    this.check()
    const holds = (viewer: Server): boolean => viewer !== server && world.isSettled(viewer, server)
    server.heldUntil = world.now + returnMs
    server.heldFor = returnMs > 0 ? world.servers.filter(holds) : []
    server.status = 'down'
    server.endedAt = world.now
    this.#judge({ kind: 'ended', viewer: server })

    for (const list of returnMs === 0 ? server.published.values() : []) this.#close(list.at(-1))
    world.disturb()
  }

  /** The server published its present value of a key, or withdrew it. */
  publish(server: Server, id: string): void {
    if (isLasting(id)) return this.#publishLasting(server, id)

    this.#close(server.published.get(id)?.at(-1))
    const { entries } = server.node.explain(...partsOf(id))
    const { value, time = 0 } = entries.find(({ name }) => name === server.name) ?? {}
    this.#add(server, id, [value, time])
  }

  /**
   * Checks all events since the last call, and from time to time the whole state. Throws when an
   * invariant does not hold.
   */
  check(): void {
    if (this.#events.length > 0) for (const checkEvent of this.#events.splice(0)) checkEvent()
    if (this.world.now < this.#sweptAt + sweepPauseMs) return

    this.#sweptAt = this.world.now
    for (const viewer of this.world.running) this.#judge({ kind: 'sweep', viewer })
  }

  /** All nodes have had time to agree. */
  checkAtRest(): void {
    for (const viewer of this.world.running) this.#judge({ kind: 'at-rest', viewer })
  }

  fail(invariant: number | string, viewer: Server, problem: string): never {
    const message = `invariant ${invariant}: at ${this.world.now.toFixed(1)} ms on ${viewer.name}, ${problem}`
    throw new AssertionError({ message })
  }

  #judge(seen: Observation): void {
    for (const [number, invariant] of numbered) {
      for (const problem of invariant(this.world, seen)) this.fail(number, seen.viewer, problem)
    }
  }

  // Events

  #listen(viewer: Server, node: Node): void {
    node.addEventListener('change', ({ detail }) => {
      const seen = this.#observeChange(viewer, detail)
      if (seen === undefined) return
      this.#events.push(() => {
        if (seen.kind !== 'lasting-changed' || viewer.isRunning) this.#judge(seen)
      })
    })
    node.addEventListener('entry', ({ detail }) => {
      const at = this.world.now
      this.#events.push(() => this.#onEntry(viewer, at, detail))
    })
    node.addEventListener('member', ({ detail }) => {
      this.#events.push(() => this.#onMember(viewer, detail))
    })
  }

  #observeChange(viewer: Server, { channel, key, after }: ChangeEvent): Observation | undefined {
    const id = `${channel} ${key}`
    if (key.startsWith(callPrefix)) return undefined
    if (viewer.node.status === 'stopped') return { kind: 'changed-after-stop', viewer, id }
    if (isLasting(id)) return { kind: 'lasting-changed', viewer, id }

    const counted = viewer.node.explain(channel, key).entries.filter((entry) => entry.counted)
    return { kind: 'changed', viewer, id, after, counted }
  }

  #onEntry(viewer: Server, at: number, { channel, key, entity, value, time }: EntryEvent): void {
    const id = `${channel} ${key}`
    if (isLasting(id) || key.startsWith(callPrefix)) return

    const cell = viewer.shown.get(id) ?? new Map<string, Publication>()
    viewer.shown.set(id, cell)
    const before = cell.get(entity)
    this.log(viewer.name, 'shows', id, 'of', entity, before?.value, '->', value)
    if (value === undefined) {
      cell.delete(entity)
      if (before !== undefined) this.#judge({ kind: 'withdrawn', viewer, id, at, before })
      return
    }

    const matches = this.world.servers
      .filter((server) => server.entity === entity)
      .flatMap(({ published }) => published.get(id) ?? [])
      .filter((each) => isSame([value, time], each))
    const found = matches.at(-1)
    if (found === undefined) return this.#judge({ kind: 'unpublished', viewer, id, entity, value })
    cell.set(entity, found)

    const place = `${id} ${entity}`
    const last = viewer.seen.get(place)
    // The same value was set, withdrawn and set within a millisecond, so the order is not known.
    if (matches.length > 1) return void viewer.seen.delete(place)
    viewer.seen.set(place, found)
    this.#judge({ kind: 'shown', viewer, id, at, found, last })
  }

  #onMember(viewer: Server, { entity, to }: MemberEvent): void {
    this.log(viewer.name, 'sees', entity, to)
    const server = this.world.servers.find((each) => each.entity === entity)!
    if (to === 'dead') this.#judge({ kind: 'declared-dead', viewer, server })
  }

  // Publications

  #publishLasting(server: Server, id: string): void {
    const saved = server.saved(id)
    // A key without a value cannot be unset.
    if (saved === undefined) return

    const { value, time, isDoubtful } = this.#add(server, id, [saved[0] ?? undefined, saved[1]])
    if (!isDoubtful) server.lasting.set(id, { text: textOf(value), time, since: this.world.now })
    this.#judge({ kind: 'lasting-changed', viewer: server, id })
  }

  #restore(server: Server): void {
    for (const name of server.virtual.disk.keys()) {
      const [, channel, key] = /^entry\/([^/]+)\/(.+)$/.exec(name) ?? []
      const id = `${channel} ${key}`
      if (channel === undefined || isLasting(id)) continue

      const saved = server.saved(id)!
      const last = server.published.get(id)?.at(-1)
      // The disk of another server was copied.
      if (last === undefined) {
        this.#add(server, id, saved)
        continue
      }
      this.#judge({ kind: 'restored', viewer: server, id, saved, last })
      Object.assign(last, { life: server.life, from: this.world.now, to: Infinity })
    }
  }

  #add(server: Server, id: string, [value, time]: Saved): Publication {
    const { world } = this
    this.#publicationCount += 1
    const publication: Publication = {
      server,
      number: this.#publicationCount,
      value,
      time,
      isDoubtful: server.isOutranked || world.rivals(server).length > 0,
      life: server.life,
      from: world.now,
      to: Infinity,
    }

    for (const lists of isLasting(id) ? [server.published, world.lasting] : [server.published]) {
      if (!lists.has(id)) lists.set(id, [])
      lists.get(id)!.push(publication)
    }
    return publication
  }

  #close(publication: Publication | undefined): void {
    if (publication !== undefined) publication.to = Math.min(publication.to, this.world.now)
  }
}
