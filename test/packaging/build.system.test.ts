/**
 * Builds the packages in fresh clones, as an administrator and as a maintainer would. Only the full
 * level runs this file.
 */
import { execFile } from 'node:child_process'
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { describe, expect, test } from 'vitest'
import { version } from '../../src/engine/basics/version.ts'
import { Lan } from '../support/lan.ts'
import { hasPrerequisites, makeTempDirectory } from '../support/machine.ts'
import { example, root } from '../support/manual-pages.ts'
import { debianWithBuildTools } from '../support/pbx/debian-roots.ts'
import { DebianSystem } from '../support/pbx/debian.ts'

const directory = makeTempDirectory()
const timeout = 1_800_000

async function shell(script: string, ...args: string[]): Promise<string> {
  const { stdout } = await promisify(execFile)('sh', ['-ec', script, 'sh', ...args])
  return stdout.trim()
}

/** Creates a repository with one commit that holds the current files, changed or not. */
async function commitCopy(checkout: string): Promise<void> {
  const script = `mkdir "$2"; cd "$1"
    git ls-files -z --cached --others --exclude-standard | tar -c --null --ignore-failed-read -T - | tar -x -C "$2"
    cd "$2"
    # Between releases, the change log has no section for this version yet.
    grep -qxF "## ${version}" src/CHANGELOG.md || echo "## ${version}" >>src/CHANGELOG.md
    git init -q; git add .
    git -c user.name=test -c user.email=test@example.org commit -qm Test --no-gpg-sign`
  await shell(script, root, checkout)
}

describe.runIf(hasPrerequisites('root', 'ip', 'mmdebstrap'))('npm run deb', () => {
  test("builds a working package with Debian 12's own Node.js and npm", { timeout }, async (t) => {
    const debian = join(directory, 'debian')
    const freshRoot = await debianWithBuildTools()
    await shell('cp --archive "$1" "$2"', freshRoot, debian)
    const checkout = join(debian, 'srv/lampfield')
    await commitCopy(checkout)
    const otherArchitecture = `lampfield_${version.replace('-', '~')}_riscv64.deb`
    await shell(
      'cd "$1"; touch lampfield_9.0.0_amd64.deb other.deb "$2"',
      checkout,
      otherArchitecture,
    )

    // Build before the system boots, because it then has no route to the npm registry. It takes
    // the registry, the name servers and the certificates from this machine.
    const script = `cp --remove-destination /etc/resolv.conf /etc/hosts "$1/etc"
        cp /etc/ssl/certs/ca-certificates.crt "$1/srv"
        mount -t proc proc "$1/proc"
        exec env -i PATH=/usr/sbin:/usr/bin HOME=/root NODE_EXTRA_CA_CERTS=/srv/ca-certificates.crt \\
          npm_config_registry="$(npm config get registry)" chroot "$1" sh -ec "$2"`
    const build = `node --version; cd /srv/lampfield; ${example('install.md', 'npm run deb')}`
    const output = await shell('unshare --mount sh -ec "$1" sh "$2" "$3"', script, debian, build)
    expect(output).toMatch(/^v18\./)

    // Only the packages of other versions are removed.
    expect(readdirSync(checkout)).not.toContain('lampfield_9.0.0_amd64.deb')
    await shell('cd "$1"; rm other.deb "$2"', checkout, otherArchitecture)

    const system = await DebianSystem.start(t, debian, new Lan(t, 1).hosts[0]!)
    const install = example('install.md', 'apt install').trim()
    await system.run(`cd /srv/lampfield && ${install} -y </dev/null`)
    await system.run('lampfield set Custom:lamp INUSE')
    expect(await system.run('lampfield get Custom:lamp')).toBe('INUSE')
  })
})

describe.runIf(hasPrerequisites('dpkg-deb'))('npm run release', () => {
  test('gives identical files for two builds of one commit', { timeout }, async () => {
    const first = join(directory, 'first')
    const second = join(directory, 'second')
    await commitCopy(first)
    await shell('cd "$1"; npm run release', first)
    await shell(
      'umask 077; git clone -q "$1" "$2"; cd "$2"; TZ=Asia/Tokyo npm run release',
      first,
      second,
    )

    const debianVersion = version.replace('-', '~')
    const packages = [
      `lampfield-${version}.tgz`,
      `lampfield_${debianVersion}_amd64.deb`,
      `lampfield_${debianVersion}_arm64.deb`,
    ]
    expect(readdirSync(join(first, 'release'))).toEqual(['SHA256SUMS', ...packages])
    expect(
      await shell(
        'cd "$2/release"; LC_ALL=C sha256sum --check "$1/release/SHA256SUMS"',
        first,
        second,
      ),
    ).toBe(packages.map((name) => `${name}: OK`).join('\n'))
    expect(await shell('tar -tf "$1"/release/*.tgz', first)).toContain('package/dist/cli/main.js')
    expect(await shell('git -C "$1" status --porcelain', first)).toBe('')
  })
})
