/** Tests that Asterisk and the node read the same credentials and the same challenge. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { formatPjsipConf, formatWizardConf } from '../../../src/pbx/bridge/link/pjsip-conf.ts'
import { createAuthorizationHeader, isNonceStale } from '../../../src/pbx/bridge/sip/digest.ts'
import { readAsteriskConf } from '../../../src/app/setup/asterisk/inspect/asterisk-conf.ts'
import { cli } from '../../support/cli.ts'
import { makeTempDirectory } from '../../support/machine.ts'

const directory = makeTempDirectory()

describe('a digest challenge', () => {
  const request = {
    method: 'PUBLISH',
    uri: 'sip:node@127.0.0.1',
    credentials: { username: 'node', password: 'secret' },
    cnonce: 'c',
  }

  test.for(['Example, Inc.', 'nonce=a, opaque=b', 'stale=true', String.raw`a \"b\", c`, ''])(
    'can have the realm "%s"',
    (realm) => {
      const challenge = `Digest realm="${realm}",nonce="1/a",algorithm=md5,qop="auth"`
      const header = createAuthorizationHeader(challenge, request)

      expect(header).toContain(`realm="${realm}", nonce="1/a", uri=`)
      expect(header).not.toContain('opaque="')
      expect(isNonceStale(challenge)).toBe(false)
      expect(isNonceStale(`${challenge}, Stale = TRUE`)).toBe(true)
    },
  )

  test('can ask for SHA-512-256', () => {
    const challenge = 'Digest realm="pbx",nonce="n",algorithm=SHA-512-256,qop="auth"'

    // Computed with `openssl dgst -sha512-256`.
    expect(createAuthorizationHeader(challenge, request)).toContain(
      'response="efff152b497636cf1c021b374f8c75c395ad762b32d802a7bbd77bf79966fcd3"',
    )
  })
})

describe('the generated configuration', () => {
  test.for(['>secret', '>>', '=>a', 'a;b', ';--a--;', String.raw`a\;b`, 'a\\', '"a" #b'])(
    'gives Asterisk the password %s',
    (password) => {
      const address = { host: '127.0.0.1', port: 5060 }
      const settings = {
        mode: 'bridge',
        name: 'node',
        sipListen: address,
        asterisk: address,
        credentials: { username: 'node', password },
      } as const

      for (const text of [formatPjsipConf(settings), formatWizardConf(settings)]) {
        const { sections } = readAsteriskConf({ read: () => text, list: () => [] }, '/', 'a.conf')
        const variables = sections.flatMap((section) => section.variables)
        expect(variables.find(({ name }) => name.endsWith('password'))?.value).toBe(password)
      }
    },
  )

  test.for(['lamp/1', 'lamp(1)', 'a&b'])('accepts the name %s, as Asterisk does', async (name) => {
    const config = join(directory, 'lampfield.conf')
    writeFileSync(config, `[asterisk]\nname = ${name}\n`, { mode: 0o600 })

    const { out } = await cli(['asterisk', 'config', '--config', config])

    expect(out).toContain(`[${name}]`)
  })

  test.for([
    ['name = my node', 'the name "my node"'],
    ['name = a]b', 'the name "a]b"'],
    ['username = a"b\npassword = secret', 'the username'],
    ['password_file = two-lines', 'the password'],
  ])('is refused for %j, which Asterisk would misread', async ([lines, subject]) => {
    const config = join(directory, 'lampfield.conf')
    writeFileSync(config, `[asterisk]\n${lines}\n`, { mode: 0o600 })
    writeFileSync(join(directory, 'two-lines'), 'secret\ntype=aor\n', { mode: 0o600 })

    const { code, out, err } = await cli(['asterisk', 'config', '--config', config])

    expect({ code, out }).toEqual({ code: 2, out: '' })
    expect(err).toContain(`Asterisk cannot use ${subject}`)
    expect(err).not.toContain('secret')
  })
})
