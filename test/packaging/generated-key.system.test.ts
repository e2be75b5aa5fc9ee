/** Follows the generated key of the Debian package through reboots, clones and an upgrade. */
import { execFile } from 'node:child_process'
import { copyFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { describe, expect, test, type TestContext } from 'vitest'
import { buildDebianPackage, buildDebianPackageOf } from '../support/bundle.ts'
import { createHosts } from '../support/lan.ts'
import { hasPrerequisites, makeTempDirectory } from '../support/machine.ts'
import { root } from '../support/manual-pages.ts'
import { debianRoot } from '../support/pbx/debian-roots.ts'
import { DebianSystem } from '../support/pbx/debian.ts'
import { revisions } from '../support/releases.ts'

const directory = makeTempDirectory()
const execFileAsync = promisify(execFile)

/** A machine whose disk outlives a reboot. */
class Machine {
  #system!: DebianSystem

  private constructor(
    private readonly t: TestContext,
    private readonly host: string,
    readonly disk: string,
  ) {}

  /** Boots a copy of `disk` under the given host name. */
  static async clone(t: TestContext, host: string, disk: string, name: string): Promise<Machine> {
    const machine = new Machine(t, host, join(directory, name))
    await execFileAsync('cp', ['--archive', disk, machine.disk])
    await writeFile(join(machine.disk, 'etc/hostname'), name)
    await machine.#boot()
    return machine
  }

  run(command: string): Promise<string> {
    return this.#system.run(command)
  }

  async readToken(): Promise<string> {
    await this.run('systemctl start lampfield')
    return this.run('cat /var/lib/lampfield/http.token')
  }

  async install(file: string): Promise<void> {
    await copyFile(file, join(this.disk, 'srv/lampfield.deb'))
    await this.run('dpkg --install /srv/lampfield.deb')
  }

  async shutDown(): Promise<void> {
    await this.run('systemctl stop lampfield')
    await this.#system.powerOff()
  }

  async reboot(): Promise<void> {
    await this.shutDown()
    await this.#boot()
  }

  async #boot(): Promise<void> {
    this.#system = await DebianSystem.start(this.t, this.disk, this.host)
  }
}

const currentPackage = async (): Promise<string> =>
  join(root, (await buildDebianPackage()).uncompressed)

async function expectAgreement(...machines: readonly Machine[]): Promise<void> {
  for (const machine of machines) {
    await expect.poll(() => machine.run('lampfield check --others 1')).toContain('all agree')
  }
}

describe.runIf(hasPrerequisites('root', 'ip', 'mmdebstrap'))(
  'the generated key of the package',
  { timeout: 900_000 },
  () => {
    test('keeps the clones of a template apart, until one joins the other', async (t) => {
      const [templateHost, firstHost, secondHost] = createHosts(t, 3)
      const template = await Machine.clone(
        t,
        templateHost,
        await debianRoot('bookworm'),
        'template',
      )
      await template.install(await currentPackage())
      await template.run(`sed -i 's/^;http =/http =/' /etc/lampfield/lampfield.conf &&
        systemctl restart lampfield`)
      const templateToken = await template.readToken()
      await template.shutDown()

      const baker = await Machine.clone(t, firstHost, template.disk, 'baker')
      const lawyer = await Machine.clone(t, secondHost, template.disk, 'lawyer')
      const [bakerToken, lawyerToken] = [await baker.readToken(), await lawyer.readToken()]
      expect(new Set([templateToken, bakerToken, lawyerToken]).size).toBe(3)

      await baker.run('lampfield db put desk 104 Baker')
      await lawyer.run('lampfield db put desk 104 Lawyer')
      await expect
        .poll(() => baker.run('lampfield status || true'))
        .toContain('has a different cluster key')
      expect(await baker.run('lampfield db get desk 104')).toBe('Baker')

      // The new key of a reboot must not make the later write yield, not even in a restored store.
      await lawyer.run('lampfield backup /var/backups/copy')
      await lawyer.reboot()
      await lawyer.run(`systemctl stop lampfield && rm -r /var/lib/lampfield &&
        mv /var/backups/copy /var/lib/lampfield && systemctl start lampfield`)
      const invitation = await baker.run('lampfield invite')
      await lawyer.run(`echo ${invitation} | lampfield join --merge`)
      await expectAgreement(baker, lawyer)

      await baker.reboot()
      await lawyer.reboot()
      await expectAgreement(baker, lawyer)
      expect(await baker.run('lampfield db get desk 104')).toBe('Lawyer')
      expect(await lawyer.readToken()).toBe(lawyerToken)

      // A member of a cluster takes its token along to new hardware.
      await baker.shutDown()
      const successor = await Machine.clone(t, templateHost, baker.disk, 'successor')
      expect(await successor.readToken()).toBe(bakerToken)
    })

    test('stays in use if release 2.0 has generated it', async (t) => {
      const [firstHost, secondHost] = createHosts(t, 2)
      const first = await Machine.clone(t, firstHost, await debianRoot('bookworm'), 'first')
      const second = await Machine.clone(t, secondHost, await debianRoot('bookworm'), 'second')
      for (const machine of [first, second]) {
        await machine.install(await buildDebianPackageOf(revisions['2.0']))
      }
      const key = '/var/lib/lampfield/.lampfield.key'
      await writeFile(join(second.disk, key), await first.run(`cat ${key}`))
      await second.run('systemctl restart lampfield')
      await expectAgreement(first, second)

      for (const machine of [first, second]) {
        await machine.install(await buildDebianPackageOf(revisions['3.0']))
      }
      for (const machine of [first, second]) {
        await machine.install(await buildDebianPackageOf(revisions['4.0']))
      }
      await first.install(await currentPackage())
      await expectAgreement(first, second)
      await first.reboot()
      await expectAgreement(first, second)
    })
  },
)
