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

function findTrunksOfPeer(name: string, endpoint: string, aor: string): string[] {
  writeFileSync(
    join(configDirectory, 'pjsip.conf'),
    `[${name}]\ntype=endpoint\naors=spare, line\n${endpoint}\n[line]\ntype=aor\n${aor}\n`,
  )
  const running: Partial<RunningAsterisk> = {
    configDirectory,
    modules: new Set(),
    identifySections: [],
  }
  return findTrunkDevices(new Pbx(running as RunningAsterisk, new Draft([])))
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
