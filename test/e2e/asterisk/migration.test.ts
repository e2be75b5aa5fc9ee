/** The steps of the manual's page on migration, from SIP publication and back. */
import { beforeAll, describe, expect, test } from 'vitest'
import { has } from '../../support/machine.ts'
import { fileLifetime } from '../../support/pbx/lifetime.ts'
import { plain, publication } from '../../support/pbx/plain.ts'
import { startPbxServers, type PbxServer } from '../../support/pbx/server.ts'

const kind = {
  ...plain,
  files: { ...plain.files, 'pjsip.conf': `${plain.files['pjsip.conf']}#tryinclude old.conf\n` },
}

async function restartWith(server: PbxServer, sections: string): Promise<void> {
  await server.write('/etc/asterisk/old.conf', sections)
  await server.killAsterisk()
  await server.startAsterisk()
}

describe.runIf(has('root', 'ip', 'mmdebstrap'))('two servers with SIP publication', () => {
  const life = fileLifetime()
  let [writer, reader] = [] as unknown as [PbxServer, PbxServer]

  const expectShared = async (state: string): Promise<void> => {
    await writer.console(`devstate change Custom:lamp ${state}`)
    await expect.poll(() => reader.device('Custom:lamp')).toBe(state)
  }

  /** An Asterisk that is refused once publishes nothing more, so the writer starts last. */
  const usePublication = async (): Promise<void> => {
    await restartWith(reader, publication('10.77.0.1'))
    await restartWith(writer, publication('10.77.0.2'))
  }

  beforeAll(async () => {
    ;[writer, reader] = (await startPbxServers(life, [kind, kind])) as [PbxServer, PbxServer]
    await usePublication()
  })

  test('move to Lampfield and back, and no lamp stays on', async () => {
    await expectShared('BUSY')
    expect(await writer.run('lampfield asterisk setup --dry-run')).toContain('The plan')

    for (const server of [writer, reader]) {
      await restartWith(server, '')
      await server.run('lampfield asterisk setup --yes')
    }
    await expectShared('NOT_INUSE')
    await expectShared('BUSY')

    for (const server of [writer, reader]) await server.run('lampfield asterisk setup --undo')
    await usePublication()
    await expectShared('RINGING')
  })
})
