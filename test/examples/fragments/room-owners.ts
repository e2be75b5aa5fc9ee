/** A leader that gives each room an owner. */
import { defineChannel, type Node } from 'lampfield'

const isString = (value: unknown): value is string => typeof value === 'string'
const isTrue = (value: unknown): value is true => value === true
/** The URLs of the servers that accept rooms. */
const hosts = defineChannel({ name: 'hosts', value: isTrue })
const rooms = defineChannel({ name: 'rooms', value: isTrue, lasting: true })
/** The URL of each room's owner. Only the leader assigns one. */
const owners = defineChannel({ name: 'owners', value: isString, lasting: true })
export const channels = [hosts, rooms, owners]
const servers = 3

function liveOwnerOf(node: Node, room: string): string | undefined {
  const url = node.get(owners, room)
  return url !== undefined && node.get(hosts, url) ? url : undefined
}

/** Accepts rooms at `url`, and assigns rooms to all servers while this one leads. */
export async function hostRooms(node: Node, url: string, signal?: AbortSignal): Promise<never> {
  await node.set(hosts, url, true)
  return node.lead(owners, { servers, signal }, async (leading) => {
    const findOrphans = () => node.list(rooms).filter(({ key }) => !liveOwnerOf(node, key))
    for (;;) {
      await node.until(() => node.list(hosts).length > 0 && findOrphans().length > 0, {
        signal: leading,
      })
      const owned = Object.groupBy(node.list(owners), ({ value }) => value)
      const loads = node
        .list(hosts)
        .map(({ key }) => ({ url: key, count: owned[key]?.length ?? 0 }))
      const writes = findOrphans().map(({ key: room }) => {
        const emptiest = loads.reduce((a, b) => (b.count < a.count ? b : a))
        emptiest.count += 1
        return node.set(owners, room, emptiest.url)
      })
      await Promise.all(writes)
    }
  })
}

/** Opens a room if necessary, and returns the URL of its owner. Waits while this server is cut off. */
export async function findOwner(node: Node, room: string, signal?: AbortSignal): Promise<string> {
  if (!node.get(rooms, room)) await node.set(rooms, room, true)
  return node.until(() => node.leader(owners, { servers }) && liveOwnerOf(node, room), { signal })
}

export async function closeRoom(node: Node, room: string): Promise<void> {
  await Promise.all([node.unset(rooms, room), node.unset(owners, room)])
}

/** Resolves once the leader has moved all rooms to other servers. */
export async function drainRooms(node: Node, url: string, signal?: AbortSignal): Promise<void> {
  await node.unset(hosts, url)
  await node.until(() => node.list(rooms).every(({ key }) => node.get(owners, key) !== url), {
    signal,
  })
}
