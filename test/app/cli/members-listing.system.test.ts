/** Compares the manual's listings of a far and a dead server with those of real daemons. */
import { join } from 'node:path'
import { test } from 'vitest'
import { cli, startNode } from '../../support/cli.ts'
import { Lan } from '../../support/lan.ts'
import { hasPrerequisites, makeTempDirectory } from '../../support/machine.ts'
import { untilPrints, withLanServersNear } from '../../support/manual-output.ts'
import { example } from '../../support/manual-pages.ts'
import { addRouter, WanLink } from '../../support/wan-link.ts'

const directory = makeTempDirectory()

test.runIf(hasPrerequisites('root', 'ip', 'perl'))(
  '"lampfield members" lists a far and a dead server as the manual shows',
  async (t) => {
    const lan = new Lan(t, 3)
    const branch = await WanLink.open(t, addRouter(lan.hosts), { roundTripMs: 40 })
    const hostsByName = { pbx1: lan.hosts[0]!, pbx2: lan.hosts[1]!, lyon: branch.host }
    const keyFile = join(directory, 'cluster.key')
    await cli(['keygen', keyFile])

    for (const [index, [name, host]] of Object.entries(hostsByName).entries()) {
      const dataDirectory = join(directory, name)
      const flags = [
        `--name=${name}`,
        `--key-file=${keyFile}`,
        '--listen=0.0.0.0:4001',
        '--peer=10.77.0.1',
      ]
      const node = await startNode(dataDirectory, flags, undefined, host)
      t.onTestFinished(async () => void (await node.stop('SIGKILL')))
      await cli(['set', `PJSIP/${index + 1}00`, 'NOT_INUSE', '--data-dir', dataDirectory])
    }
    const listMembers = async (): Promise<string> => {
      const { out } = await cli(['members', '--data-dir', join(directory, 'pbx1')])
      return withLanServersNear(out)
    }

    await untilPrints(listMembers, example('sites.md', 'PROXIMITY'))

    lan.unplug(hostsByName.pbx2)
    await untilPrints(listMembers, example('troubleshooting.md', 'pbx2 is dead'))
  },
)
