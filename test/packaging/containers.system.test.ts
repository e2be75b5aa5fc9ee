import { describe, expect, test } from 'vitest'
import { createContainer, Lan } from '../support/lan.ts'
import { hasPrerequisites } from '../support/machine.ts'
import { toTuple } from '../support/tuple.ts'
import { until } from '../support/wait.ts'
import { plainAsterisk } from '../support/pbx/plain-asterisk.ts'
import { startPbxServers } from '../support/pbx/server.ts'

const dockerEntity = '02:42:ac:11:00:02'

describe('two containers whose Asterisks have one entity ID', () => {
  test.runIf(hasPrerequisites('root', 'ip', 'mmdebstrap', 'nft')).for([
    ['both nodes are new', ''],
    ['the first node has this ID too', `entity_id = ${dockerEntity}`],
  ])('share their states: %s', { timeout: 1_200_000 }, async ([, setting], t) => {
    const containers = new Lan(t, 2).hosts.map((host) => createContainer(t, host))
    const [a, b] = toTuple(2, await startPbxServers(t, [plainAsterisk, plainAsterisk], containers))
    const untilBothShow = (device: string, state: string): Promise<void> =>
      until(async () => (await a.device(device)) === state && (await b.device(device)) === state)
    await a.write('/etc/lampfield/lampfield.conf', `[general]\n${setting}\n`)
    await b.write('/etc/lampfield/lampfield.conf', '[general]\npeer = 10.77.0.1\n')
    for (const server of [a, b]) {
      expect(await server.console('core show settings')).toContain(dockerEntity)
      expect(await server.run('lampfield asterisk setup --yes')).toContain('Asterisk is connected')
    }
    await a.console('devstate change Custom:lamp INUSE')
    await b.console('devstate change Custom:lamp RINGING')
    await untilBothShow('Custom:lamp', 'RINGINUSE')
    await b.run('systemctl restart lampfield')
    await a.console('devstate change Custom:lamp NOT_INUSE')
    await untilBothShow('Custom:lamp', 'RINGING')
    await until(async () =>
      (await b.run('lampfield check --others 1 || true')).includes('all agree'),
    )
    // A state set through the CLI overrides the one that the local Asterisk reported.
    await b.run('lampfield set Custom:lamp NOT_INUSE')
    await untilBothShow('Custom:lamp', 'NOT_INUSE')
  })
})
