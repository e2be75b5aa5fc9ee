import { describe, expect, test } from 'vitest'
import { formatPjsipConf } from '../../../src/asterisk/link/pjsip-conf.ts'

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

  test('match a dedicated loopback address without a port', () => {
    expect(
      formatPjsipConf({ ...settings, sipListen: { host: '127.0.0.70', port: 5070 } }),
    ).toContain('match=127.0.0.70\n')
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
