import { describe, expect, test } from 'vitest'
import { wasFound } from '../../../src/app/api/client/fallbacks.ts'
import { normalizeDeviceName } from '../../../src/pbx/states/device-name.ts'
import { parseHint } from '../../../src/pbx/states/hint.ts'
import { NodeWithApi } from '../../support/served-node.ts'

describe('a device name', () => {
  test('has a case-insensitive technology prefix', async () => {
    const hints = new Map([['1234@default', parseHint('custom:night&pjsip/Alice')]])
    await using served = await NodeWithApi.start('names', [], { hints: () => hints })
    const { client, node } = served
    await client.request('setDeviceState', { key: 'custom:night', query: { deviceState: 'INUSE' } })
    await client.request('setDeviceState', { key: 'pjsip/Alice', query: { deviceState: 'BUSY' } })
    expect(await client.request('listDeviceStates', { query: {} })).toEqual([
      { name: 'Custom:night', state: 'INUSE' },
      { name: 'PJSIP/Alice', state: 'BUSY' },
    ])
    expect(await client.request('getDeviceState', { key: 'CUSTOM:night' })).toEqual({
      name: 'Custom:night',
      state: 'INUSE',
    })
    expect(await client.request('listHints')).toMatchObject([
      { state: 'Busy', devices: [{ name: 'Custom:night' }, { name: 'PJSIP/Alice' }] },
    ])
    expect(
      await client.request('listDeviceStates', { query: { pattern: 'custom:*' } }),
    ).toHaveLength(1)
    // Only the technology prefix is case-insensitive. Asterisk treats `alice` and `Alice` as
    // different phones.
    expect((await client.request('getDeviceState', { key: 'PJSIP/alice' })).state).toBe('INVALID')
    expect(await wasFound(client.request('unsetDeviceState', { key: 'custom:night' }))).toBe(true)

    // Imitate a node of an earlier release, which publishes device names without normalizing the
    // prefix.
    await node.set('device_state', 'custom:door', 'INUSE')
    expect((await client.request('getDeviceState', { key: 'custom:door' })).state).toBe('INUSE')
    await client.request('setDeviceState', {
      key: 'custom:door',
      query: { deviceState: 'NOT_INUSE' },
    })
    expect(await client.request('listDeviceStates', { query: { pattern: '*:door' } })).toEqual([
      { name: 'Custom:door', state: 'NOT_INUSE' },
    ])
  })

  test('is otherwise left as written', () => {
    for (const name of [
      'PJSIP/alice',
      'Custom:Night',
      'unknown/x',
      'custom',
      '100',
      'park:701@default',
    ]) {
      expect(normalizeDeviceName(name)).toBe(name)
    }
  })
})
