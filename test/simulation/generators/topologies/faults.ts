/** Random faults of networks and servers, which overlap. */
import type { RandomHistory } from '../random-history.ts'
import type { End, Host } from './host.ts'
import type { Topology } from './topology.ts'

interface Target {
  readonly history: RandomHistory
  readonly topology: Topology
  readonly host: Host
  readonly other: Host
}

/** Each function begins a fault. It returns undefined if this host cannot have it. */
const ofNetwork: Record<string, (target: Target) => End | undefined> = {
  outage({ host: { line } }) {
    if (line === undefined) return undefined
    line.isOut = true
    return () => {
      line.isOut = false
    }
  },

  delay({ history, topology, host: { line } }) {
    if (line === undefined) return undefined
    line.delayMs = history.pick([300, 1000, 2000])
    return () => {
      if (line !== topology.slowLine) line.delayMs = 0
    }
  },

  cut({ history, host, other }) {
    const peer = history.chance(0.5) ? (host.parent ?? other) : other
    history.hub.cut(host.name, peer.name)
    return () => history.hub.heal()
  },

  'one-way cut'({ history, host, other }) {
    history.hub.cut(host.name, (host.parent ?? other).name, { oneWay: true })
    return () => history.hub.heal()
  },

  partition({ history, topology }) {
    const side = topology.hosts.filter(() => history.chance(0.5))
    history.hub.partition(side.map(({ name }) => name))
    return () => history.hub.heal()
  },
}

/** A server has one of these at a time. */
const ofServer: Record<string, (target: Target) => End | Promise<End>> = {
  pause: ({ host }) => host.pause(),

  'regular stalls': ({ host }) => host.stallRegularly(),

  crash({ history, host }) {
    host.kill({ power: history.chance(0.6) })
    if (history.chance(0.2) && host.partner === undefined) host.loseDisk()
    return () => host.start()
  },

  async 'planned restart'({ history, host }) {
    await host.stop({ returnMs: history.pick([0, 5000, 60_000]) })
    return () => host.start()
  },

  async 'quick restarts'({ history, host }) {
    for (let count = 0; count < 3; count += 1) {
      await host.stop({ returnMs: 60_000 })
      await host.start()
      await history.pass(1200 * history.random() ** 2)
    }
    return () => {}
  },

  takeover({ host }) {
    if (host.partner?.state === 'running') {
      host.changeRole()
      host.partner.changeRole()
    }
    return () => {}
  },
}

const kinds = Object.keys({ ...ofNetwork, ...ofServer })

interface OpenFault {
  readonly kind: string
  readonly host: Host
  readonly endsAt: number
  readonly end: End
}

/** Resolves when the last fault has ended. A lamp changes before each beginning and each end. */
export async function runFaults(history: RandomHistory, topology: Topology): Promise<void> {
  const open: OpenFault[] = []
  let left = history.pick([1, 3, 6, 10])

  while (left > 0 || open.length > 0) {
    const endsAt = open[0]?.endsAt ?? Infinity
    const beginsAt = left > 0 ? history.now + 6000 * history.random() ** 2 : Infinity
    await history.pass(Math.max(0, Math.min(beginsAt, endsAt) - history.now))
    history.pick(topology.hosts).changeLamp()

    if (endsAt <= beginsAt) {
      const { kind, host, end } = open.shift()!
      history.log('== end of', kind, host.name)
      await end()
      continue
    }

    const host = history.pick(topology.hosts)
    const other = history.pick(topology.hosts)
    const kind = history.pick(kinds)
    const isBusy = open.some((fault) => fault.host === host && fault.kind in ofServer)
    if (kind in ofServer && isBusy) continue

    const target = { history, topology, host, other }
    const end = kind in ofServer ? await ofServer[kind]!(target) : ofNetwork[kind]!(target)
    if (end === undefined) continue

    history.log('==', kind, host.name, other.name)
    const lastsMs = history.pick([2000, 8000, 25_000]) * history.random()
    open.push({ kind, host, end, endsAt: history.now + lastsMs })
    open.sort((a, b) => a.endsAt - b.endsAt)
    left -= 1
  }
}
