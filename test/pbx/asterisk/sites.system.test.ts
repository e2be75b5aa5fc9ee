/** Tests a head office and two branches behind NAT, each with a real Asterisk. */
import { describe, expect, test } from 'vitest'
import { Lan } from '../../support/lan.ts'
import { addRouter, WanLink } from '../../support/wan-link.ts'
import { hasPrerequisites } from '../../support/machine.ts'
import { sleep, until } from '../../support/wait.ts'
import { plainAsterisk } from '../../support/pbx/plain-asterisk.ts'
import { startPbxServers } from '../../support/pbx/server.ts'

describe('branches behind a head office', () => {
  test.runIf(hasPrerequisites('root', 'ip', 'nft', 'perl', 'mmdebstrap'))(
    'no lamp changes in any Asterisk when the node of the head office restarts',
    async (t) => {
      const { hosts } = new Lan(t, 2)
      const router = addRouter(hosts)
      const wanLinks = await Promise.all(
        [40, 600].map((roundTripMs) => WanLink.open(t, router, { roundTripMs, nat: true })),
      )
      const servers = await startPbxServers(
        t,
        [plainAsterisk, plainAsterisk, plainAsterisk],
        [hosts[0]!, ...wanLinks.map(({ host }) => host)],
        false,
      )
      const lamps = servers.map(({ name }) => `Custom:${name}`)
      for (const [index, server] of servers.entries()) {
        // Set the entity ID explicitly, because a TUN device has no MAC address to derive it from.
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
      // Give the nodes time to measure their round trips and classify the other servers as far
      // (WAN).
      await sleep(5000)
      const eventCountsBefore = servers.map(({ manager }) => manager.events.length)
      await restart()
      await sleep(15_000)
      const changes = servers.flatMap(({ name, manager }, index) =>
        manager.events
          .slice(eventCountsBefore[index])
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
