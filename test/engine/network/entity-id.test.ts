import type { NetworkInterfaceInfo } from 'node:os'
import { describe, expect, test } from 'vitest'
import { entityIdFromInterfaces } from '../../../src/engine/network/identity.ts'

const interfaceWith = (mac: string): NetworkInterfaceInfo[] => [
  { mac, family: 'IPv4', address: '10.0.0.1', netmask: '255.0.0.0', cidr: null, internal: false },
]

describe('the default entity ID', () => {
  test('is not the internal address that Intel Macs share', () => {
    const interfaces = {
      en5: interfaceWith('ac:de:48:00:11:22'),
      en0: interfaceWith('f0:18:98:01:02:03'),
    }

    expect(entityIdFromInterfaces(interfaces)).toBe('f0:18:98:01:02:03')
  })
})
