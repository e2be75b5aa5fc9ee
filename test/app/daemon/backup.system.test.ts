/**
 * Follows the manual's page on backup, on simulated machines that each have their own network, /etc
 * and /var.
 */
import { describe, expect, test } from 'vitest'
import { fullTest } from '../../support/full-level.ts'
import { Machine, startCluster } from '../../support/installed-machine.ts'
import { Lan } from '../../support/lan.ts'
import { hasPrerequisites } from '../../support/machine.ts'
import { example } from '../../support/manual-pages.ts'
import { toTuple } from '../../support/tuple.ts'

/** The manual's command for an import, with the oldest export in place of its example. */
const importOldestExport = example('backup.md', 'db import /var').replace(
  /\S*2031-12-24.csv/,
  () => '"$(ls -tr /var/backups/lampfield-values-* | head -1)"',
)

const backUp = example('backup.md', 'lampfield backup "')
const restore = example('backup.md', 'tar -C / -xzf')

describe("the manual's page on backup", () => {
  test.runIf(hasPrerequisites('root', 'ip', 'unshare', 'mount', 'tar'))(
    'restores servers from a backup that stops no node',
    async (t) => {
      const machines = new Lan(t, 2).hosts.map((host) => new Machine(t, host))
      const [pbx1, pbx2] = toTuple(2, machines)
      const runOnBoth = (script: string): Promise<string[]> =>
        Promise.all(machines.map((machine) => machine.run(script)))
      const loseDisk = 'systemctl stop lampfield; rm -r /etc/lampfield/* /var/lib/lampfield/*'
      const listStates = 'lampfield devices --json; lampfield mailboxes --json'
      const saved = { 'cidname/100': 'Ann', 'desk/1': '007' }

      await startCluster(pbx1, pbx2)
      await pbx2.run(`lampfield db put desk 1 007; lampfield db put cidname 100 Ann
lampfield set Custom:door INUSE; lampfield mwi set 100 2
lampfield keygen /var/lib/lampfield/.lampfield.key`)
      await pbx1.untilValuesAre(saved)

      const states = await pbx2.run(listStates)
      const pids = await runOnBoth('cat /var/pid')
      await pbx1.run("touch -d '40 days ago' /var/backups/lampfield{-values-old.csv,.tar.gz.~1~}")
      await pbx1.run(example('backup.md', 'db export'))
      await runOnBoth(backUp)
      expect(await runOnBoth('cat /var/pid')).toEqual(pids)
      expect(await pbx1.run('stat -c %a /var/backups/*')).toBe('600\n600\n')

      const printSecrets = 'cd /var/lib/lampfield; cat .lampfield.key http.token'
      const secrets = await pbx2.run(printSecrets)
      await pbx2.run(`${loseDisk}\n${restore}`)
      expect(await pbx2.run(printSecrets)).toBe(secrets)
      await pbx2.untilValuesAre(saved)
      expect(await pbx2.run('lampfield mwi get 100')).toBe('2 new, 0 old\n')
      expect(await pbx1.run('lampfield get Custom:door')).toBe('INUSE\n')

      await runOnBoth(loseDisk)
      await runOnBoth(restore)
      await pbx1.untilValuesAre(saved)
      expect(await pbx1.run(listStates)).toBe(states)

      await runOnBoth('systemctl stop lampfield; rm -r /var/lib/lampfield')
      await runOnBoth('systemctl start lampfield')
      await pbx1.untilValuesAre({})
      // An export of the empty cluster must not replace the good one.
      await pbx1.run(example('backup.md', 'db export'))
      await pbx1.run(importOldestExport.replace(' desk', ''))
      await pbx2.untilValuesAre(saved)
      expect(await pbx2.run(listStates)).toBe('[]\n[]\n')
    },
  )

  test.runIf(hasPrerequisites('root', 'ip', 'unshare', 'mount', 'tar'))(
    'reads a deleted value from an archive, unnoticed by the cluster',
    async (t) => {
      const machines = new Lan(t, 2).hosts.map((host) => new Machine(t, host))
      const [pbx1, pbx2] = toTuple(2, machines)
      await startCluster(pbx1, pbx2)
      await pbx2.run('lampfield db put desk 1 007')
      await pbx1.untilValuesAre({ 'desk/1': '007' })
      await pbx1.run(`${backUp}\nlampfield db del desk 1; lampfield set Custom:door INUSE`)
      await pbx2.untilValuesAre({})

      const printPastEvents = 'lampfield explain Custom:door --since 1h --json'
      const eventsOn = async (machine: Machine): Promise<unknown> =>
        JSON.parse(await machine.run(printPastEvents)).history.events
      const eventsBefore = await eventsOn(pbx2)
      expect(await pbx1.run(example('backup.md', 'unshare --net'))).toMatch(
        /^\ufeffkey,value,expires\s+desk\/1,\S*007/,
      )

      expect(eventsBefore).not.toEqual([])
      expect(await eventsOn(pbx2)).toEqual(eventsBefore)
      await pbx1.untilValuesAre({})
    },
  )

  fullTest.runIf(hasPrerequisites('root', 'ip', 'unshare', 'mount', 'tar'))(
    'has working steps for changes since the backup, and for new hardware',
    async (t) => {
      const machines = new Lan(t, 3).hosts.map((host) => new Machine(t, host))
      const [pbx1, pbx2, spare] = toTuple(3, machines)
      const runOnBoth = (script: string): Promise<unknown> =>
        Promise.all([pbx1, pbx2].map((machine) => machine.run(script)))
      await startCluster(pbx1, pbx2)
      await pbx1.run('lampfield db put desk 1 007')
      await pbx2.run(
        'lampfield db put desk 2 old; lampfield db put desk 3 old; lampfield set Custom:door INUSE; lampfield mwi set 100 2',
      )
      const saved = { 'desk/1': '007', 'desk/2': 'old', 'desk/3': 'old' }
      await pbx1.untilValuesAre(saved)
      await pbx2.untilValuesAre(saved)

      await pbx1.run(example('backup.md', 'db export'))
      await runOnBoth(backUp)
      expect(
        await pbx1.run('stat -c %a /var/backups/lampfield.tar.gz; head -1 /var/backups/*.csv'),
      ).toBe('600\n\ufeffkey,value,expires\n')

      // Restoring one server brings back its own device states, but not shared values that were
      // deleted or overwritten since the backup.
      await pbx2.run('lampfield unset Custom:door')
      await pbx1.run(
        'lampfield db del desk 2; lampfield db put desk 3 new; lampfield db put desk 4 new',
      )
      const later = { 'desk/1': '007', 'desk/3': 'new', 'desk/4': 'new' }
      await pbx2.untilValuesAre(later)
      await pbx2.run(restore)
      await pbx2.untilValuesAre(later)
      await pbx1.untilValuesAre(later)
      expect(await pbx2.run('lampfield get Custom:door')).toBe('INUSE\n')

      await pbx1.run(importOldestExport)
      await pbx2.untilValuesAre({ ...saved, 'desk/4': 'new' })

      // A failed export must leave the previous export file intact. Restoring all servers brings
      // back everything in the backup.
      await pbx1.run('lampfield db deltree desk')
      await pbx2.untilValuesAre({})
      await runOnBoth('systemctl stop lampfield')
      await expect(pbx1.run(example('backup.md', 'db export'))).rejects.toMatchObject({ code: 1 })
      expect(await pbx1.run('cat /var/backups/lampfield-values-*.csv')).toContain('desk/1')
      await runOnBoth(restore)
      await pbx1.untilValuesAre(saved)
      await pbx2.untilValuesAre(saved)

      // A server that lost its data directory and has no backup gets the values from the other
      // server.
      await pbx1.run(
        'systemctl stop lampfield; rm -r /var/lib/lampfield; systemctl start lampfield',
      )
      await pbx1.untilValuesAre(saved)

      await pbx2.run(`systemctl stop lampfield\n${backUp}`)
      await spare.run(
        `systemctl start lampfield; cp ${pbx2.path('var/backups/lampfield.tar.gz')} /var/backups\n${restore}`,
      )
      await spare.untilValuesAre(saved)
      await pbx1.untilValuesAre(saved)
      expect(await pbx1.run(example('backup.md', 'lampfield forget'))).toMatch(
        /pbx2 +left[^]*all agree\n$/,
      )
      expect(
        await pbx1.run(
          'lampfield members | grep -c pbx2; lampfield get Custom:door; lampfield mwi get 100',
        ),
      ).toBe('1\nINUSE\n2 new, 0 old\n')
    },
  )

  fullTest.runIf(hasPrerequisites('root', 'ip', 'unshare', 'mount'))(
    'correctly says that deletions reach a new cluster only through a merge',
    async (t) => {
      const machines = new Lan(t, 3).hosts.map((host) => new Machine(t, host))
      const [production, testSystem, merged] = toTuple(3, machines)
      await production.run(`lampfield keygen /etc/lampfield/cluster.key
printf '[general]\\ncluster = office\\nkey_file = cluster.key\\n' >/etc/lampfield/lampfield.conf
systemctl start lampfield; lampfield db put desk 1 real; lampfield db put desk 2 real`)
      await testSystem.run(`systemctl start lampfield
lampfield db put desk 1 x; lampfield db del desk 1; lampfield db put desk 3 test`)
      const invitation = await production.run('lampfield invite')

      const joinEmptyScript = example('backup.md', 'lampfield join')
      await testSystem.run(`{ ${joinEmptyScript} } <<<'${invitation}'
systemctl stop lampfield; systemctl start lampfield`)
      await testSystem.untilValuesAre({ 'desk/1': 'real', 'desk/2': 'real' })

      await testSystem.run(`systemctl stop lampfield; cd /var/lib/lampfield
rm -r store; mv before-join-*/store store; systemctl start lampfield`)
      await production.untilValuesAre({ 'desk/1': 'real', 'desk/2': 'real', 'desk/3': 'test' })

      await merged.run(`systemctl start lampfield; lampfield db put desk 1 x; lampfield db del desk 1
lampfield join --merge <<<'${invitation}'
systemctl stop lampfield; systemctl start lampfield`)
      await production.untilValuesAre({ 'desk/2': 'real', 'desk/3': 'test' })
    },
  )
})
