/** Injects random, overlapping network and server faults into a topology. */
import type { RandomHistory } from '../random-history.ts'
import type { EndFault, Host } from './host.ts'
import type { Topology } from './topology.ts'

interface FaultTarget {
  readonly history: RandomHistory
  readonly topology: Topology
  readonly host: Host
  readonly otherHost: Host
}

/**
 * Each function starts a network fault and returns a function that ends it, or undefined if the
 * fault does not apply to the host.
 */
const networkFaults: Record<string, (target: FaultTarget) => EndFault | undefined> = {
  outage({ host: { wanLink } }) {
    if (wanLink === undefined) return undefined
    wanLink.isOut = true
    return () => {
      wanLink.isOut = false
    }
  },

  delay({ history, topology, host: { wanLink } }) {
    if (wanLink === undefined) return undefined
    wanLink.delayMs = history.pick([300, 1000, 2000])
    return () => {
      if (wanLink !== topology.slowLink) wanLink.delayMs = 0
    }
  },

  cut({ history, host, otherHost }) {
    const peer = history.chance(0.5) ? (host.parent ?? otherHost) : otherHost
    history.hub.cut(host.name, peer.name)
    return () => history.hub.heal()
  },

  'one-way cut'({ history, host, otherHost }) {
    history.hub.cut(host.name, (host.parent ?? otherHost).name, { oneWay: true })
    return () => history.hub.heal()
  },

  partition({ history, topology }) {
    const side = topology.hosts.filter(() => history.chance(0.5))
    history.hub.partition(side.map(({ name }) => name))
    return () => history.hub.heal()
  },
}

/** Faults of a server process. Each server has at most one of these at a time. */
const serverFaults: Record<string, (target: FaultTarget) => EndFault | Promise<EndFault>> = {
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
      host.toggleStandby()
      host.partner.toggleStandby()
    }
    return () => {}
  },
}

const faultKinds = Object.keys({ ...networkFaults, ...serverFaults })

interface ActiveFault {
  readonly kind: string
  readonly host: Host
  readonly endsAt: number
  readonly end: EndFault
}

/**
 * Runs a random series of faults, and resolves once the last one is over. A random server changes
 * its device state before each fault starts or ends.
 */
export async function runFaults(history: RandomHistory, topology: Topology): Promise<void> {
  const activeFaults: ActiveFault[] = []
  let remainingFaults = history.pick([1, 3, 6, 10])

  while (remainingFaults > 0 || activeFaults.length > 0) {
    const endsAt = activeFaults[0]?.endsAt ?? Infinity
    const beginsAt = remainingFaults > 0 ? history.now + 6000 * history.random() ** 2 : Infinity
    await history.pass(Math.max(0, Math.min(beginsAt, endsAt) - history.now))
    history.pick(topology.hosts).changeLamp()

    if (endsAt <= beginsAt) {
      const { kind, host, end } = activeFaults.shift()!
      history.log('== end of', kind, host.name)
      await end()
      continue
    }

    const host = history.pick(topology.hosts)
    const otherHost = history.pick(topology.hosts)
    const kind = history.pick(faultKinds)
    const hasServerFault = activeFaults.some(
      (fault) => fault.host === host && fault.kind in serverFaults,
    )
    if (kind in serverFaults && hasServerFault) continue

    const target = { history, topology, host, otherHost }
    const end =
      kind in serverFaults ? await serverFaults[kind]!(target) : networkFaults[kind]!(target)
    if (end === undefined) continue

    history.log('==', kind, host.name, otherHost.name)
    const durationMs = history.pick([2000, 8000, 25_000]) * history.random()
    activeFaults.push({ kind, host, end, endsAt: history.now + durationMs })
    activeFaults.sort((a, b) => a.endsAt - b.endsAt)
    remainingFaults -= 1
  }
}
