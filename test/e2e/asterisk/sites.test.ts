/** A head office and two branches behind NAT, each with a real Asterisk. */
import { describe, expect, test } from 'vitest'
import { Lan } from '../../support/lan.ts'
import { addRouter, Line } from '../../support/wan-link.ts'
import { has } from '../../support/machine.ts'
import { pass, until } from '../../support/wait.ts'
import { plain } from '../../support/pbx/plain.ts'
import { startPbxServers } from '../../support/pbx/server.ts'

describe('branches behind a head office', () => {
  test.runIf(has('root', 'ip', 'nft', 'perl', 'mmdebstrap'))(
    'no lamp changes in any Asterisk when the node of the head office restarts',
    async (t) => {
      const { hosts } = new Lan(t, 2)
      const router = addRouter(hosts)
      const lines = await Promise.all(
        [40, 600].map((roundTripMs) => Line.open(t, router, { roundTripMs, nat: true })),
      )
      const servers = await startPbxServers(
        t,
        [plain, plain, plain],
        [hosts[0]!, ...lines.map(({ host }) => host)],
        false,
      )
      const lamps = servers.map(({ name }) => `Custom:${name}`)
      for (const [index, server] of servers.entries()) {
        // A TUN device has no hardware address from which Asterisk could take its entity ID.
        await server.run(
          `sed -i 's/^.options..*/&\\nentityid = 02:00:00:00:00:0${index + 1}/' /etc/asterisk/asterisk.conf`,
        )
        await server.startAsterisk()
        if (index > 0) {
          await server.write('/etc/lampfield/lampfield.conf', '[general]\npeer = 10.77.0.1\n')
        }
        await server.run('lampfield asterisk setup --yes')
        await server.console(`devstate change ${lamps[index]} INUSE`)
      }
      for (const server of servers) {
        for (const lamp of lamps) await until(async () => (await server.device(lamp)) === 'INUSE')
      }
      const restart = async (): Promise<void> => {
        await servers[0]!.run('systemctl restart lampfield')
        await until(async () =>
          (await servers[0]!.run('lampfield check --others 2 || true')).includes('all agree'),
        )
      }
      // Until all know which servers are far.
      await pass(5000)
      const seenBefore = servers.map(({ manager }) => manager.events.length)
      await restart()
      await pass(15_000)
      const changes = servers.flatMap(({ name, manager }, index) =>
        manager.events
          .slice(seenBefore[index])
          .filter(
            ({ Event, Device = '', State }) =>
              Event === 'DeviceStateChange' && lamps.includes(Device) && State !== 'INUSE',
          )
          .map(({ Device, State }) => `${name}: ${Device} ${State}`),
      )
      expect(changes).toEqual([])
    },
  )
})
