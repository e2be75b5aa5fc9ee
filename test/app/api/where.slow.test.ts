/**
 * Tests the lookups of a single phone or mailbox: `/where` for dialplans, and `explain` for
 * administrators.
 */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { formatTime } from '../../../src/app/user-io/terminal.ts'
import { cli } from '../../support/cli.ts'
import { NodeWithApi } from '../../support/served-node.ts'
import { fetchWithToken } from '../../support/http-token.ts'

describe('the routes for the dialplan', () => {
  test('list only the servers where a phone rings, for a call pickup', async () => {
    await using alpha = await NodeWithApi.start('alpha')
    await using beta = await NodeWithApi.start('beta', [alpha])
    const where = async (query: string): Promise<string> =>
      (await fetchWithToken(`${alpha.url}/where/PJSIP/101${query}`)).text()
    await alpha.node.set('device_state', 'PJSIP/101', 'NOT_INUSE')
    expect(await where('?ringing=true')).toBe('none')
    await beta.node.set('device_state', 'PJSIP/101', 'RINGINUSE')
    await expect.poll(() => where('')).toBe('alpha,beta')
    expect(await where('?ringing=true')).toBe('beta')
  })

  test('answer an error with an empty body, unless JSON is accepted', async () => {
    await using alpha = await NodeWithApi.start('alpha')
    const [tokenFile, token] = [join(alpha.directory, 'token'), 'a-token-that-is-long-enough']
    writeFileSync(tokenFile, token, { mode: 0o600 })
    await alpha.server.configureHttp({ host: '127.0.0.1', port: 0, tokenFile })
    const ask = async (path: string, bearerToken: string, accept = '*/*'): Promise<unknown[]> => {
      const response = await fetchWithToken(alpha.url + path, {
        headers: { authorization: `Bearer ${bearerToken}`, accept },
      })
      return [response.status, await response.text()]
    }
    for (const path of ['/where/PJSIP/101', '/db/desk/104']) {
      expect(await ask(path, 'wrong'), path).toEqual([401, ''])
    }
    for (const path of ['/where/PJSIP/101?ringing=maybe', '/where/%', '/db/%']) {
      expect(await ask(path, token), path).toEqual([400, ''])
    }
    expect(await ask('/where/PJSIP/101', 'wrong', 'application/json')).toEqual([
      401,
      expect.stringContaining('send the token'),
    ])
    expect(await ask('/where/PJSIP/101?ringing=maybe', token, 'application/json')).toEqual([
      400,
      expect.stringContaining('ringing'),
    ])
    expect(await ask('/where', token)).toEqual([404, ''])
    expect(await ask('/api/v1/where/PJSIP/101', 'wrong')).toEqual([
      401,
      expect.stringContaining('send the token'),
    ])
  })
})

describe('explain', () => {
  test('dates a write that the node has missed, and marks the gap', async () => {
    await using alpha = await NodeWithApi.start('alpha')
    await alpha.node.set('shared_db', 'desk/1', 'Ann')
    const writtenAt = formatTime(alpha.node.explain('shared_db', 'desk/1').entries[0]!.time)
    await using beta = await NodeWithApi.start('beta', [alpha])
    await beta.node.until((node) => node.get('shared_db', 'desk/1'))

    const { out } = await cli(['explain', 'desk/1', '--since', '1h', '--data-dir', beta.directory])
    expect(out).toContain(`${writtenAt}  desk/1: nothing -> Ann by alpha (received at `)
    expect(out).toMatch(/Changes made on alpha until .* may be missing/)
  })

  test('shows an empty value as empty, without the note for phones', async () => {
    await using alpha = await NodeWithApi.start('alpha')
    await using beta = await NodeWithApi.start('beta', [alpha])
    await beta.node.set('shared_db', 'CF/104', '0301')
    await alpha.node.until((node) => node.get('shared_db', 'CF/104'))
    await alpha.node.set('shared_db', 'CF/104', '')
    const { out } = await cli(['explain', 'CF/104', '--data-dir', alpha.directory])
    expect(out).toContain('CF/104 is empty.')
    expect(out).not.toContain('different numbers')
  })

  test('finds a mailbox by the name under which it is listed', async () => {
    await using alpha = await NodeWithApi.start('alpha')
    await alpha.node.set('mwi', '104@default', { newMessages: 3, oldMessages: 0 })
    expect((await cli(['explain', '104@default', '--data-dir', alpha.directory])).out).toContain(
      '104@default is 3 new, 0 old.',
    )
  })
})
