/**
 * `lampfield demo`: three nodes replicate a state, and recover from a crash and a network
 * partition.
 */
import type { Terminal } from '../terminal.ts'
import { DemoCluster, desk, lamp, type Step } from './cluster.ts'

/** Performs and checks each step. Resolves with false if one was not seen. */
export async function runStory({ stdout }: Terminal): Promise<boolean> {
  const cluster = new DemoCluster(stdout)
  const steps = Object.values(stepsOf(cluster))
  try {
    for (const [index, step] of steps.entries()) {
      const isSeen = await cluster.perform({ ...step, text: `${index + 1}. ${step.text}` })
      if (!isSeen) return false
    }
    return true
  } finally {
    cluster.remove()
  }
}

/** The steps in the order of the story. */
export function stepsOf(cluster: DemoCluster) {
  const { servers } = cluster
  const [pbx1, pbx2, pbx3] = servers
  return {
    start: {
      text: 'Three nodes start and find each other.',
      act: () => servers.forEach((server) => server.start()),
      lamps: ['INVALID', 'INVALID', 'INVALID'],
    },
    set: {
      text: `pbx1 sets ${lamp} to INUSE, and all show it.`,
      act: () => pbx1.client.setDeviceState(lamp, 'INUSE'),
      lamps: ['INUSE', 'INUSE', 'INUSE'],
    },
    combine: {
      text: 'pbx3 sets it to RINGING. All combine the two as Asterisk does.',
      act: () => pbx3.client.setDeviceState(lamp, 'RINGING'),
      lamps: ['RINGINUSE', 'RINGINUSE', 'RINGINUSE'],
    },
    kill: {
      text: 'pbx1 is killed. Its state is discarded: no lamp sticks.',
      act: () => pbx1.kill(),
      lamps: ['RINGING', 'RINGING'],
    },
    restart: {
      text: 'pbx1 starts again, with the state that it saved on disk.',
      act: () => pbx1.start(),
      lamps: ['RINGINUSE', 'RINGINUSE', 'RINGINUSE'],
    },
    partition: {
      text: 'A network partition separates pbx3 from the others. Both sides keep running.',
      async act() {
        await cluster.untilLinksAreNear()
        pbx3.partition()
      },
      lamps: ['INUSE', 'INUSE', 'RINGING'],
    },
    diverge: {
      text: `Both sides change the lamp and the shared value ${desk}: first to Ann, then to Bob.`,
      async act() {
        await pbx2.client.putValue(desk, 'Ann')
        const writer = pbx1.isStarted ? pbx1 : pbx2
        await writer.client.setDeviceState(lamp, 'RINGING')
        await pbx3.client.setDeviceState(lamp, 'INUSE')
        await pbx3.client.putValue(desk, 'Bob')
      },
      lamps: ['RINGING', 'RINGING', 'INUSE'],
    },
    heal: {
      text: 'pbx3 is connected again. The lamps are combined, and the later value wins.',
      act: () => pbx3.heal(),
      lamps: ['RINGINUSE', 'RINGINUSE', 'RINGINUSE'],
    },
  } satisfies Record<string, Step>
}
