/**
 * Tests what `npm run deb` and `npm run release` do before they build. The builds themselves are
 * tested in `build.system.test.ts`.
 */
import { spawnSync } from 'node:child_process'
import { cpSync, mkdirSync, mkdtempSync, readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { hasPrerequisites, makeTempDirectory } from '../support/machine.ts'
import { codeBlocksOf, root } from '../support/manual-pages.ts'

const directory = makeTempDirectory()

// This npm "downloads" a file with the wrong content, which stops every build at its first step.
// It also prints the directory in which it runs.
writeFileSync(
  join(directory, 'npm'),
  '#!/bin/sh\necho "npm in $PWD" >&2\nfor spec; do :; done\necho wrong >"$(echo "$spec" | tr @ -).tgz"\n',
  { mode: 0o755 },
)

/** Commits a checkout of version 1.10.0, and runs a shell script in it. */
function runInCheckout(changeLog: string, script: string) {
  const checkout = mkdtempSync(join(directory, 'checkout-'))
  mkdirSync(join(checkout, 'src/packaging'), { recursive: true })
  for (const path of ['.gitignore', 'src/packaging/build']) {
    cpSync(join(root, path), join(checkout, path))
  }
  writeFileSync(join(checkout, 'package.json'), '{ "version": "1.10.0" }')
  writeFileSync(join(checkout, 'src/CHANGELOG.md'), changeLog)

  const commit = `touch package-lock.json tsconfig.json LICENSE; git init -q 2>/dev/null; git add .
    git -c user.name=test -c user.email=test@example.org commit -qm Test`
  const { status, stderr } = spawnSync('sh', ['-ec', `${commit}\n${script}`], {
    cwd: checkout,
    env: { PATH: `${directory}:${process.env['PATH']}` },
    encoding: 'utf8',
  })
  return { status, stderr, files: readdirSync(checkout) }
}

describe.runIf(hasPrerequisites('dpkg-deb', 'git'))('the build script', () => {
  test('builds nothing from a download with the wrong hash', () => {
    const { status, stderr } = runInCheckout('', 'src/packaging/build amd64')

    expect(stderr).toMatch(/has the hash sha512-.*: no package was built\n$/)
    expect(status).toBe(1)
  })

  describe('with NODE_ARCHIVE', () => {
    /** Returns commands that write a file with the layout of an official archive. */
    const pack = (folder: string, file: string): string =>
      `mkdir -p ${folder}/bin; touch ${folder}/bin/node ${folder}/LICENSE; tar -cf '${file}' ${folder}`

    test.for([
      [
        'another major version',
        pack('node-v22.1.0-linux-x64', 'a'),
        'has Node.js 22, but the package needs Node.js 26',
      ],
      [
        'another architecture',
        pack('node-v26.1.0-linux-arm64', 'a'),
        'for linux-arm64, but this build needs linux-x64',
      ],
      [
        'another system',
        pack('node-v26.1.0-darwin-x64', 'a'),
        'for darwin-x64, but this build needs linux-x64',
      ],
      ['a file that is no archive', 'echo "Not found" >a', 'cannot be read as an official archive'],
      ['a missing file', 'true', 'there is no file'],
    ])('refuses %s before any download', ([, prepare, message]) => {
      const { status, stderr } = runInCheckout(
        '',
        `${prepare}; NODE_ARCHIVE=a src/packaging/build amd64`,
      )

      expect(stderr).toContain(message)
      expect(stderr).not.toContain('npm in')
      expect(status).toBe(2)
    })

    test("accepts the guide's archive and a second one, relative to the caller's directory", () => {
      const [, folder] = /NODE_ARCHIVE=(\S+)\.tar/.exec(
        codeBlocksOf('src/packaging/README.md')[0]!.text,
      )!
      const script = `cd src; ${pack(folder!, 'a (1)')}; ${pack('node-v26.1.0-linux-arm64', 'b')}
        NODE_ARCHIVE='a (1):b' packaging/build arm64`

      expect(runInCheckout('', script).stderr).toMatch(/^npm@.* has the hash/m)
    })
  })

  test('keeps the previous package if the build fails', () => {
    const script = 'touch lampfield_1.9.0_amd64.deb; src/packaging/build amd64'
    const { status, files } = runInCheckout('', script)

    expect(status).toBe(1)
    expect(files).toContain('lampfield_1.9.0_amd64.deb')
  })

  test.for([
    ['/var/tmp, because /tmp can be a small RAM disk', '', '/var/tmp'],
    ['TMPDIR if that is set', `TMPDIR=${directory}`, directory],
  ])('works in %s', ([, variable, parent]) => {
    const { stderr } = runInCheckout('', `${variable} src/packaging/build amd64`)

    expect(stderr).toContain(`npm in ${parent}/tmp.`)
  })

  test.for([
    ['a changed file', 'echo >>LICENSE', ' M LICENSE'],
    ['a new file', 'touch src/new.ts', '?? src/new.ts'],
  ])('refuses a release from a tree with %s', ([, change, listed]) => {
    const { status, stderr } = runInCheckout(
      '## 1.10.0\n',
      `${change}; src/packaging/build release`,
    )

    expect(stderr).toContain(`commit or remove these changes first:\n${listed}\n`)
    expect(status).toBe(1)
  })

  test('refuses a release that has no section in the change log', () => {
    const { status, stderr } = runInCheckout(
      '## 1.10.0-rc.1\n## 1.1.0\n',
      'src/packaging/build release',
    )

    expect(stderr).toContain('src/CHANGELOG.md has no section "## 1.10.0"')
    expect(status).toBe(1)
  })

  test('begins a release although an earlier one and a cluster key are in the tree', () => {
    const script = 'mkdir release; touch release/SHA256SUMS src/packaging/cluster.key'
    const { stderr } = runInCheckout('## 1.10.0\n', `${script}; src/packaging/build release`)

    expect(stderr).toContain('has the hash')
  })
})
