/** Tests with real Asterisks what users see when a node restarts, or a forgotten server returns. */
import { beforeAll, describe, expect, test } from 'vitest'
import type { MemberView } from '../../../src/engine/model/views.ts'
import { Lan } from '../../support/lan.ts'
import { hasPrerequisites } from '../../support/machine.ts'
import { freepbx } from '../../support/pbx/freepbx.ts'
import { fileLifetime } from '../../support/pbx/lifetime.ts'
import { notifyMailboxCommand } from '../../support/pbx/plain-asterisk.ts'
import { startPbxServers, type PbxServer } from '../../support/pbx/server.ts'
import { openWebUi } from '../../support/pbx/web-ui.ts'
import { toTuple } from '../../support/tuple.ts'

const sites = [
  { extensions: [100, 101], phones: [100, 101] },
  { extensions: [200, 201], phones: [200, 201] },
]
const users = sites.flatMap(({ extensions }) => extensions)

describe.runIf(hasPrerequisites('root', 'ip', 'mmdebstrap'))('two servers with FreePBX', () => {
  const lifetime = fileLifetime()
  let lan: Lan
  let a: PbxServer
  let b: PbxServer

  beforeAll(async () => {
    lan = new Lan(lifetime, 2)
    ;[a, b] = toTuple(2, await startPbxServers(lifetime, sites.map(freepbx), lan.hosts))
    for (const server of [a, b]) await server.run('lampfield asterisk setup --yes')
  })

  test.for(['a partition', 'a stop'])(
    'get back the voicemail counts of one that was forgotten during %s',
    async (absence) => {
      const count = absence === 'a partition' ? 2 : 3
      const readCounts = (): Promise<string[]> =>
        Promise.all([a, b].map((server) => server.run('lampfield mwi get 200 || true')))
      const expectMessages = async (): Promise<void> => {
        await expect.poll(readCounts).toEqual([`${count} new, 0 old`, `${count} new, 0 old`])
        for (const server of [a, b]) {
          await expect.poll(() => server.device('MWI:200@default')).toBe('INUSE')
        }
      }
      const readIncarnation = async (): Promise<number> => {
        const members: MemberView[] = JSON.parse(await a.run('lampfield members --json'))
        return members.find(({ name }) => name === 'pbx2')?.incarnation ?? 0
      }
      const forgottenIncarnation = await readIncarnation()
      await b.run(notifyMailboxCommand(count, 0, ['200-default']))
      await expectMessages()

      if (absence === 'a partition') lan.unplug(lan.hosts[1]!)
      else await b.run('systemctl stop lampfield')
      await expect.poll(() => a.run('lampfield members')).toMatch(/pbx2 +(dead|left)/)
      expect(await a.run('lampfield forget pbx2')).toContain('200@default')
      await expect.poll(() => a.device('MWI:200@default')).toBe('NOT_INUSE')

      if (absence === 'a partition') lan.plug(lan.hosts[1]!)
      else await b.run('systemctl start lampfield')
      await expectMessages()
      // Only a higher number ends the `forget`, and that can take until the next heartbeat.
      await expect.poll(readIncarnation).toBeGreaterThan(forgottenIncarnation)
    },
  )

  test.runIf(hasPrerequisites('chromium'))(
    'keep all people on a wall display, whatever restarts',
    async () => {
      const rows = users.map((user) => `${user},User ${user}`).join('\n')
      await a.run(`echo 'key,value\n${rows}' | lampfield db import - cidname`)
      const page = await openWebUi(a, '?group=person')
      const expectPeople = (current: number): Promise<void> =>
        expect
          .poll(async () => ({
            all: await page.locator('.live [data-person]').count(),
            current: await page.locator('.live [data-person]:not(.past)').count(),
          }))
          .toEqual({ all: users.length, current })
      await expectPeople(4)

      for (const restart of [
        'systemctl restart lampfield',
        'systemctl stop lampfield; systemctl start lampfield',
      ]) {
        const gaps = page.locator('#feed li', { hasText: 'Reconnected' })
        const gapCount = await gaps.count()
        await a.run(restart)
        await expect.poll(() => gaps.count()).toBe(gapCount + 1)
        await expectPeople(4)
      }

      // A machine that shuts down can stop its Asterisk first.
      await b.killAsterisk()
      await page.locator('#servers li', { hasText: 'Asterisk does not answer' }).waitFor()
      await page.waitForTimeout(6000)
      await expectPeople(2)
      await b.run('systemctl stop lampfield')
      await page.locator('#servers li[data-status=left]').waitFor()
      await expectPeople(2)

      await b.startAsterisk()
      await b.run('systemctl start lampfield')
      await expectPeople(4)
    },
  )
})
