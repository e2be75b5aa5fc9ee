/** Tests how long `lampfield asterisk setup` waits for other servers. */
import { describe, expect, test } from 'vitest'
import type { ApiClient } from '../../../src/app/api/client/client.ts'
import { verifyCluster } from '../../../src/app/setup/asterisk/verify/cluster.ts'

/**
 * Returns a client of a node without other members. The node has the next list of conditions after
 * each poll, and each condition raises an alarm.
 */
function clientWith(...stages: string[][]): ApiClient {
  const remaining = [...stages]
  let readCount = 0
  const routes = {
    listMembers: async () => [],
    check: async () => ({ agreed: false, alarms: remaining[0] }),
    async getNode() {
      const conditions = remaining[0]!.map((kind) => ({ kind }))
      // A poll reads the conditions before and after the check.
      readCount += 1
      if (readCount % 2 === 0 && remaining.length > 1) remaining.shift()
      return { conditions }
    },
  }
  return { request: (id: keyof typeof routes) => routes[id]() } as unknown as ApiClient
}

describe('the setup of a server that finds no other', () => {
  test.for([
    ['joining', [['joining'], ['joining', 'alone'], ['alone']]],
    ['an unrelated alarm', [['not-kept'], ['not-kept'], ['not-kept', 'alone']]],
  ] as const)('waits past %s for the alarm that names the cause', async ([, stages]) => {
    const client = clientWith(...stages.map((stage) => [...stage]), ['too late'])

    expect((await verifyCluster(client)).check.alarms).toEqual(stages.at(-1))
  })
})
