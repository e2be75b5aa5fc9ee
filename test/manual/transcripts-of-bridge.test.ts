/**
 * Checks that the transcripts in src/pbx/bridge/transcripts show what the bridge does.
 * `npm run manual` records them again.
 */
import { describe, expect, test } from 'vitest'
import { BridgeTranscript } from '../support/bridge/bridge-transcript.ts'
import { startSitePair } from '../support/bridge/site-pair.ts'
import { expectTranscript } from '../support/transcript.ts'

const night = 'Custom:night'

const expectFile = (transcript: BridgeTranscript, name: string): Promise<void> =>
  expectTranscript(transcript.format(), `src/pbx/bridge/transcripts/${name}`)

describe('the transcript of the bridge is up to date', () => {
  test('for a restart of Asterisk', async () => {
    const [cluster, pbx1, pbx2] = await startSitePair({ latestDevices: [night] })
    pbx1.asterisk.set('PJSIP/alice', 'INUSE')
    pbx1.asterisk.set(night, 'NOT_INUSE')
    await cluster.pass(2000)
    pbx2.asterisk.set('PJSIP/bob', 'RINGING')
    pbx2.asterisk.set(night, 'INUSE')
    await cluster.pass(2000)

    const transcript = new BridgeTranscript(
      'The bridge catches up after a restart of Asterisk',
      pbx1,
    )
    transcript.comment(
      'Alice is on a call on this server, and Bob is ringing on another. That server has also set',
      'the switch Custom:night to INUSE. Asterisk crashes, so the node withdraws the state of Alice.',
    )
    pbx1.asterisk.kill()
    await cluster.pass(5000)

    transcript.comment(
      'Asterisk starts, which its first PUBLISH reveals. The node sends a handshake: a request that',
      'only tests whether Asterisk listens. Asterisk ignores everything until it has finished booting.',
    )
    pbx1.asterisk.ownStates.set('PJSIP/alice', 'NOT_INUSE')
    await pbx1.asterisk.start(2000)
    await cluster.pass(1000)

    transcript.comment(
      'Asterisk has booted, and accepts the handshake. The node sends a marker, and the state of Bob,',
      'which Asterisk has forgotten. Asterisk reports its own old value of the switch. That report',
      'arrives before the marker, so it is late, and does not end night mode. The node corrects',
      'Asterisk instead, and sends a second marker, which returns after any echo of that correction.',
    )
    await cluster.pass(5000)

    expect(pbx1.asterisk.device(night)).toBe('INUSE')
    expect(pbx1.asterisk.device('PJSIP/bob')).toBe('RINGING')
    expect(pbx2.asterisk.device('PJSIP/alice')).toBe('NOT_INUSE')
    await expectFile(transcript, 'restart.txt')
  })

  test('for a lost report', async () => {
    const [cluster, pbx1, pbx2] = await startSitePair()
    pbx1.asterisk.set('PJSIP/alice', 'INUSE')
    await cluster.pass(2000)

    const transcript = new BridgeTranscript('A lost report is repaired', pbx1)
    transcript.comment(
      'Alice ends her call while a firewall blocks the reports. Asterisk discards this report,',
      'so the other servers still show her as busy.',
    )
    transcript.loseReportOf(() => pbx1.asterisk.set('PJSIP/alice', 'NOT_INUSE'))
    await cluster.pass(2000)
    expect(pbx2.asterisk.device('PJSIP/alice')).toBe('INUSE')

    transcript.comment(
      'The firewall is open again, and a call reaches Bob. The CSeq number of this report skips one,',
      'which reveals the loss. The node asks for all states, and sends a marker behind them. When',
      'the marker returns, it compares each state with the one that it observed last.',
    )
    pbx1.asterisk.set('PJSIP/bob', 'RINGING')
    await cluster.pass(2000)

    expect(pbx2.asterisk.device('PJSIP/alice')).toBe('NOT_INUSE')
    await expectFile(transcript, 'lost-report.txt')
  })
})
