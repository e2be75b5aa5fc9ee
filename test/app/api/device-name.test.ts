import { describe, expect, test } from 'vitest'
import { normalizeDeviceName } from '../../../src/pbx/states/device-name.ts'
import { parseHint } from '../../../src/pbx/states/hint.ts'
import { NodeWithApi } from '../../support/served-node.ts'

describe('a device name', () => {
  test('has a case-insensitive technology prefix', async () => {
    const hints = new Map([['1234@default', parseHint('custom:night&pjsip/Alice')]])
    await using served = await NodeWithApi.start('names', [], { hints: () => hints })
    const { client, node } = served
    await client.setDeviceState('custom:night', 'INUSE')
    await client.setDeviceState('pjsip/Alice', 'BUSY')
    expect(await client.deviceStates()).toEqual([
      { name: 'Custom:night', state: 'INUSE' },
      { name: 'PJSIP/Alice', state: 'BUSY' },
    ])
    expect(await client.deviceState('CUSTOM:night')).toEqual({
      name: 'Custom:night',
      state: 'INUSE',
    })
    expect(await client.hints()).toMatchObject([
      { state: 'Busy', devices: [{ name: 'Custom:night' }, { name: 'PJSIP/Alice' }] },
    ])
    expect(await client.deviceStates('custom:*')).toHaveLength(1)
    // Only the technology prefix is case-insensitive. Asterisk treats `alice` and `Alice` as
    // different phones.
    expect((await client.deviceState('PJSIP/alice')).state).toBe('INVALID')
    expect(await client.unsetDeviceState('custom:night')).toBe(true)

    // Imitate a node of an earlier release, which publishes device names without normalizing the
    // prefix.
    await node.set('device_state', 'custom:door', 'INUSE')
    expect((await client.deviceState('custom:door')).state).toBe('INUSE')
    await client.setDeviceState('custom:door', 'NOT_INUSE')
    expect(await client.deviceStates('*:door')).toEqual([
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
