/**
 * `lampfield demo`: three nodes replicate a state, and recover from a crash and a network
 * partition.
 */
import type { Terminal } from '../../user-io/terminal.ts'
import { DemoCluster, demoValueKey, demoDevice, type DemoStep } from './cluster.ts'

/**
 * Runs the demo's steps in order. Resolves with false if a step does not produce its expected
 * result in time.
 */
export async function runTerminalDemo({ stdout }: Terminal): Promise<boolean> {
  const cluster = new DemoCluster(stdout)
  const steps = Object.values(createSteps(cluster))
  try {
    for (const [index, step] of steps.entries()) {
      const hasSucceeded = await cluster.performStep({
        ...step,
        description: `${index + 1}. ${step.description}`,
      })
      if (!hasSucceeded) return false
    }
    return true
  } finally {
    cluster.dispose()
  }
}

/**
 * Returns the demo's steps as an object keyed by step name, in the order in which the terminal demo
 * runs them.
 */
export function createSteps(cluster: DemoCluster) {
  const { servers } = cluster
  const [pbx1, pbx2, pbx3] = servers
  return {
    start: {
      description: 'Three nodes start and find each other.',
      action: () => servers.forEach((server) => server.start()),
      expectedStates: ['INVALID', 'INVALID', 'INVALID'],
    },
    set: {
      description: `pbx1 sets ${demoDevice} to INUSE, and all show it.`,
      action: () =>
        pbx1.client.request('setDeviceState', { key: demoDevice, query: { deviceState: 'INUSE' } }),
      expectedStates: ['INUSE', 'INUSE', 'INUSE'],
    },
    combine: {
      description: 'pbx3 sets it to RINGING. All combine the two as Asterisk does.',
      action: () =>
        pbx3.client.request('setDeviceState', {
          key: demoDevice,
          query: { deviceState: 'RINGING' },
        }),
      expectedStates: ['RINGINUSE', 'RINGINUSE', 'RINGINUSE'],
    },
    kill: {
      description: 'pbx1 is killed. Its state is discarded: no lamp sticks.',
      action: () => pbx1.kill(),
      expectedStates: ['RINGING', 'RINGING'],
    },
    restart: {
      description: 'pbx1 starts again, with the state that it saved on disk.',
      action: () => pbx1.start(),
      expectedStates: ['RINGINUSE', 'RINGINUSE', 'RINGINUSE'],
    },
    partition: {
      description: 'A network partition separates pbx3 from the others. Both sides keep running.',
      async action() {
        await cluster.waitUntilLinksAreNear()
        pbx3.partition()
      },
      expectedStates: ['INUSE', 'INUSE', 'RINGING'],
    },
    diverge: {
      description: `Both sides change the lamp and the shared value ${demoValueKey}: first to Ann, then to Bob.`,
      async action() {
        await pbx2.client.request('putValue', { key: demoValueKey, query: { value: 'Ann' } })
        const writer = pbx1.isStarted ? pbx1 : pbx2
        await writer.client.request('setDeviceState', {
          key: demoDevice,
          query: { deviceState: 'RINGING' },
        })
        await pbx3.client.request('setDeviceState', {
          key: demoDevice,
          query: { deviceState: 'INUSE' },
        })
        await pbx3.client.request('putValue', { key: demoValueKey, query: { value: 'Bob' } })
      },
      expectedStates: ['RINGING', 'RINGING', 'INUSE'],
    },
    heal: {
      description: 'pbx3 is connected again. The lamps are combined, and the later value wins.',
      action: () => pbx3.heal(),
      expectedStates: ['RINGINUSE', 'RINGINUSE', 'RINGINUSE'],
    },
  } satisfies Record<string, DemoStep>
}
