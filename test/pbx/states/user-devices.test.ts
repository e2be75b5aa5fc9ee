import { describe, expect, test } from 'vitest'
import { findOwner } from '../../../src/pbx/states/user-devices.ts'

const users = new Set(['1', '12', '99', '101', '400', '9912', 'alice'])

describe('the owner of a device', () => {
  test.for([
    ['PJSIP/101', '101'],
    ['SIP/101', '101'],
    ['IAX2/101', '101'],
    ['SCCP/101', '101'],
    ['PJSIP/99101', '101'],
    ['User:101', '101'],
    ['Pause:101', '101'],
    ['Custom:DND101', '101'],
    ['Custom:DEVDND101', '101'],
    ['Custom:DEVDND99101', '101'],
    ['Custom:CF101', '101'],
    ['Custom:DEVCF101', '101'],
    ['Custom:FOLLOWME101', '101'],
    ['Queue:400_pause_Local/101@from-queue/n', '101'],
    ['Queue:support_pause_PJSIP/101', '101'],
    ['Queue:support_pause_PJSIP/99101', '101'],
    ['Queue:support_pause_PJSIP/alice', 'alice'],
    ['Queue:support_pause_Local/101@agents', '101'],
    ['Queue:support_pause_PJSIP/101@trunk', undefined],
    ['Queue:support_pause_DAHDI/1', undefined],
    ['Custom:FOLLOWME99101', '101'],
    ['Custom:QUEUE101*400', '101'],
    ['Custom:QUEUE99101*400', '101'],
    ['Custom:QUEUE102*400', undefined],
    ['Custom:QUEUE400', undefined],
    ['PJSIP/alice', 'alice'],
    ['PJSIP/99', '99'],
    ['PJSIP/9912', '9912'],
    ['PJSIP/999912', '9912'],
    ['Custom:DEVDND9912', '9912'],
    ['PJSIP/102', undefined],
    ['PJSIP/1010', undefined],
    ['SIP/99101', undefined],
    ['Custom:DND99101', undefined],
    ['Custom:101', undefined],
    ['Custom:DAYNIGHT1', undefined],
    ['DAHDI/1', undefined],
    ['confbridge:101', undefined],
    ['Queue:400_avail', undefined],
    ['Queue:400_pause_Local/102@from-queue/n', undefined],
    ['101', undefined],
  ] as const)('%s is %s', ([device, owner]) => {
    expect(findOwner(device, (number) => users.has(number))).toBe(owner)
  })
})
