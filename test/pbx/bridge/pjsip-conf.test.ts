import { describe, expect, test } from 'vitest'
import { formatPjsipConf } from '../../../src/pbx/bridge/link/pjsip-conf.ts'

const settings = {
  mode: 'bridge',
  sipListen: { host: '127.0.0.1', port: 5070 },
  asterisk: { host: '127.0.0.1', port: 5060 },
  name: 'node',
} as const

describe('the generated sections of pjsip.conf', () => {
  test('refer only to the node and to each other', () => {
    const block = formatPjsipConf(settings)
    expect(block).toContain('server_uri=sip:node@127.0.0.1:5070\n')
    expect(block).toContain('match=127.0.0.1:5070\n')
    const sections = new Set([...block.matchAll(/^\[(.+)\]$/gm)].map(([, name]) => name))
    const references = [...block.matchAll(/^(?:endpoint|auth|event_\S+|\w+_publish)=(.+)$/gm)].map(
      ([, name]) => name,
    )
    expect(references.length).toBeGreaterThan(5)
    for (const name of references) expect(sections).toContain(name)
  })

  const credentials = { username: 'node', password: 'secret' }
  test.for([
    ['without a password', {}, {}, '127.0.0.70:5070'],
    ['with a password', { credentials }, { canMatchPort: true }, '127.0.0.70:5070'],
    ['with a password, if Asterisk may be old', { credentials }, {}, '127.0.0.70'],
  ] as const)('identify a node %s', ([, more, options, match]) => {
    const sipListen = { host: '127.0.0.70', port: 5070 }
    expect(formatPjsipConf({ ...settings, ...more, sipListen }, options)).toContain(
      `match=${match}\n`,
    )
  })

  test('have an auth section with an escaped password', () => {
    const block = formatPjsipConf({
      ...settings,
      credentials: { username: 'node', password: 'a;b' },
    })
    expect(block).toContain('auth=node-auth\n')
    expect(block).toContain('username=node\npassword=a\\;b\n')
  })
})
