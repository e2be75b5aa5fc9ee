/** Checks that the setup tells the trunks of a plain Asterisk from its phones. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { Pbx } from '../../../src/app/setup/asterisk/inspect/pbx.ts'
import type { RunningAsterisk } from '../../../src/app/setup/asterisk/inspect/running-asterisk.ts'
import { findTrunkDevices } from '../../../src/app/setup/asterisk/inspect/trunks.ts'
import { Draft } from '../../../src/app/setup/files/draft.ts'
import { makeTempDirectory } from '../../support/machine.ts'

const configDirectory = makeTempDirectory()

function findTrunks(state: Partial<RunningAsterisk>): string[] {
  const running = { configDirectory, modules: new Set(), identifySections: [], ...state }
  return findTrunkDevices(new Pbx(running as RunningAsterisk, new Draft([])))
}

function findTrunksOfPeer(
  name: string,
  endpoint: string,
  aor: string,
  state: Partial<RunningAsterisk> = {},
): string[] {
  writeFileSync(
    join(configDirectory, 'pjsip.conf'),
    `[${name}]\ntype=endpoint\naors=spare, line\n${endpoint}\n[line]\ntype=aor\n${aor}\n`,
  )
  return findTrunks(state)
}

test.for([
  ['', 'contact=sip:10.0.0.9'],
  ['outbound_auth=account\nmailboxes=', 'contact=sip:sip.example.com:5060\nmax_contacts=1'],
] as const)('a peer with %j and %j is a trunk', ([endpoint, aor]) => {
  expect(findTrunksOfPeer('provider', endpoint, aor)).toEqual(['PJSIP/provider'])
})

test.for([
  ['101', '', 'contact=sip:10.0.0.9'],
  ['desk', '', 'max_contacts=1'],
  ['desk', '', 'contact=sip:desk@10.0.0.9'],
  ['desk', 'auth=desk', 'contact=sip:10.0.0.9'],
  ['desk', 'callerid=Desk <101>', 'contact=sip:10.0.0.9'],
  ['desk', 'mailboxes=101@default', 'contact=sip:10.0.0.9'],
  ['desk', '', 'contact=sip:10.0.0.9\nmailboxes=101@default'],
] as const)('the peer %s with %j and %j is a phone', ([name, endpoint, aor]) => {
  expect(findTrunksOfPeer(name, endpoint, aor)).toEqual([])
})

test.for([
  ['auth=peer\ncallerid=Office <5550100>', ['PJSIP/peer']],
  ['mailboxes=101@default', []],
] as const)('of a peer with %j that is recognised by its address, the trunks are %j', (row) => {
  const [endpoint, trunks] = row
  const identifySections = [{ name: 'address', endpoint: 'peer', matches: ['10.0.0.9'] }]
  expect(findTrunksOfPeer('peer', endpoint, 'contact=sip:10.0.0.9', { identifySections })).toEqual(
    trunks,
  )
})

test.for([
  ['chan_sip.so', 'sip.conf', 'SIP/provider'],
  ['chan_iax2.so', 'iax.conf', 'IAX2/provider'],
] as const)(
  'a peer of %s with a fixed address and a mailbox is a phone',
  ([module, file, trunk]) => {
    writeFileSync(join(configDirectory, 'pjsip.conf'), '')
    writeFileSync(
      join(configDirectory, file),
      '[provider]\ntype=peer\nhost=10.0.0.8\n[desk]\ntype=friend\nhost=10.0.0.9\nmailbox=101\n',
    )
    expect(findTrunks({ modules: new Set([module]) })).toEqual([trunk])
  },
)
