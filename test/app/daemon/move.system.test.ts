/** Tests daemons that get another cluster key, as the manual's page on security describes. */
import { describe, expect, test, type TestContext } from 'vitest'
import { Machine, startCluster } from '../../support/installed-machine.ts'
import { Lan } from '../../support/lan.ts'
import { hasPrerequisites } from '../../support/machine.ts'
import { example, read, root } from '../../support/manual-pages.ts'
import { toTuple } from '../../support/tuple.ts'

const keyFile = '/etc/lampfield/cluster.key'

function createMachines<Count extends number>(t: TestContext, count: Count) {
  const machines = new Lan(t, count).hosts.map((host) => new Machine(t, host))
  return toTuple(count, machines)
}

/** Expects the script to fail, and resolves with its exit code and output. */
const failureOf = (machine: Machine, script: string): Promise<{ code: number; stdout: string }> =>
  machine.run(`exec 2>&1; ${script}`).then(
    (output) => expect.unreachable(output),
    (error) => error,
  )

describe.runIf(hasPrerequisites('root', 'ip', 'unshare', 'mount'))('a new cluster key', () => {
  test('locks a server out at once, and leaves no other node down', async (t) => {
    const [pbx1, pbx2, compromised] = createMachines(t, 3)
    const others = [pbx1, pbx2]
    await startCluster(pbx1, pbx2)
    await compromised.run(`cp ${pbx1.path(keyFile)} ${keyFile}
      LAMPFIELD_NAME=pbx3 LAMPFIELD_KEY_FILE=${keyFile} systemctl start lampfield`)
    await pbx1.run('lampfield db put desk 104 Ann')
    await expect.poll(() => pbx2.run('lampfield check --others 2')).toContain('all agree')

    await pbx1.run(`cd /var; lampfield keygen new.key; cp new.key ${pbx2.path('var')}`)
    for (const machine of others) {
      const check = await failureOf(machine, `cd /var; ${example('security.md', 'cat new.key')}`)
      expect(check.code).toBe(1)

      const [line, fingerprint] = /^moved_from = (.*)/m.exec(check.stdout)!
      expect(check.stdout).toContain(`LAMPFIELD_MOVED_FROM=${fingerprint}`)
      await machine.run(`LAMPFIELD_MOVED_FROM=${fingerprint} lampfield config check`)
      await machine.run(`echo '${line}' >>/etc/lampfield/lampfield.conf; lampfield config check`)
    }
    await Promise.all(others.map((machine) => machine.run('systemctl restart lampfield')))
    await pbx1.run('lampfield forget pbx3')

    await compromised.run('lampfield db put desk 104 Mallory')
    for (const machine of others) await machine.untilValuesAre({ 'desk/104': 'Ann' })
  })

  test('stops the servers of a test cluster, until join has an answer', async (t) => {
    const [test1, test2, production] = createMachines(t, 3)
    await startCluster(test1, test2)
    await production.run(`lampfield keygen ${keyFile}
      printf '[general]\\nkey_file = cluster.key\\n' >/etc/lampfield/lampfield.conf
      systemctl start lampfield; lampfield db put desk 104 real`)
    await test1.run('lampfield db put desk 104 test')
    await test2.untilValuesAre({ 'desk/104': 'test' })

    await test1.run(`systemctl stop lampfield; cp ${production.path(keyFile)} ${keyFile}`)
    expect(await failureOf(test1, 'timeout 60 lampfield start')).toMatchObject({
      code: 2,
      stdout: expect.stringMatching(/lampfield join[^]*moved_from = [\da-f]{4}-[\da-f]{4}/),
    })

    const join = `lampfield join ${(await production.run('lampfield invite')).trim()}`
    expect((await failureOf(test1, join)).stdout).toContain('--set-aside')
    await test1.run(`${join} --set-aside; lampfield config check; systemctl start lampfield`)
    for (const machine of [test1, production]) await machine.untilValuesAre({ 'desk/104': 'real' })
  })

  test('needs no setting if it is generated into the same file', async (t) => {
    const [first, second] = createMachines(t, 2)
    const start = 'export HOME=/var; systemctl start lampfield'
    await first.run(start)
    await second.run(`cp -p ${first.path('var/.lampfield.key')} /var; ${start}`)
    await first.run('lampfield db put desk 104 Ann')
    await second.untilValuesAre({ 'desk/104': 'Ann' })

    for (const machine of [first, second]) {
      await machine.run('systemctl stop lampfield; rm /var/.lampfield.key')
    }
    await first.run(start)
    await second.run(`cp -p ${first.path('var/.lampfield.key')} /var; ${start}`)

    await second.untilValuesAre({ 'desk/104': 'Ann' })
    expect(await second.run('lampfield config check')).not.toContain('moved_from')
  })

  test('outlives the container in which join has saved it', async (t) => {
    const [pbx1, pbx2, container] = createMachines(t, 3)
    await startCluster(pbx1, pbx2)
    await pbx2.run('systemctl stop lampfield')

    const dockerfile = read('src/packaging/Dockerfile')
    const stepsOf = (pattern: RegExp): string =>
      Array.from(dockerfile.matchAll(pattern), ([, step]) => step).join('\n')
    const buildImage = `rm -f /etc/lampfield/*; cp ${root}/src/packaging/lampfield.conf /etc/lampfield
      ${stepsOf(/^RUN (.*\/etc\/.*)/gm)}`
    const inContainer = (script: string): Promise<string> =>
      container.run(`set -a; ${stepsOf(/^ENV (.*)/gm)}\n${script}`)
    await container.run(`${buildImage}\nchown 4001 /var/lib/lampfield`)

    await inContainer(`lampfield join ${await pbx1.run('lampfield invite')}`)
    expect(await container.run('stat -c %u /var/lib/lampfield/.lampfield.key')).toBe('4001\n')
    await container.run(buildImage)
    await inContainer('systemctl start lampfield')

    await container.untilValuesAre({})
  })
})
