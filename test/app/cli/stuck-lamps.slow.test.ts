/** Checks what `set` tells an administrator who tries to clear a lamp on the wrong server. */
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest'
import type { DeviceState } from '../../../src/index.ts'
import { cli, type CliResult } from '../../support/cli.ts'
import { NodeWithApi } from '../../support/served-node.ts'

let lyon: NodeWithApi
let paris: NodeWithApi

beforeAll(async () => {
  lyon = await NodeWithApi.start('lyon')
  paris = await NodeWithApi.start('paris', [lyon])
})
afterAll(async () => {
  await paris[Symbol.asyncDispose]()
  await lyon[Symbol.asyncDispose]()
})

async function reportInLyon(device: string, state: DeviceState): Promise<void> {
  await lyon.node.set('device_state', device, state)
  await paris.node.until(() => paris.node.get('device_state', device) === state)
}

const runSet = ({ directory }: NodeWithApi, device: string, state: string): Promise<CliResult> =>
  cli(['set', device, state, '--data-dir', directory])

describe('set', () => {
  test.for([
    ['PJSIP/101', 'pjsip/101', 'not_inuse', 'PJSIP/101'],
    ['Custom:QUEUE1*4', 'Custom:QUEUE1*4', 'UNAVAILABLE', "'Custom:QUEUE1*4'"],
  ] as const)(
    'names the server that keeps %s on, and how to undo',
    async ([device, typed, state, quoted]) => {
      await reportInLyon(device, 'INUSE')

      const { code, out, err } = await runSet(paris, typed, state)
      expect({ code, out }).toEqual({ code: 0, out: '' })
      expect(err).toContain('because lyon reports INUSE:')
      expect(err).toContain(`"lampfield unset ${quoted}"`)
    },
  )

  test.for([
    ['PJSIP/102', 'INUSE', 'RINGING'],
    ['PJSIP/103', 'NOT_INUSE', 'UNAVAILABLE'],
  ] as const)(
    'is silent if %s is %s elsewhere, and becomes %s here',
    async ([device, other, own]) => {
      await reportInLyon(device, other)
      expect(await runSet(paris, device, own)).toEqual({ code: 0, out: '', err: '' })
    },
  )

  test('is silent with --for, as in a cron job that reports its share of a lamp', async () => {
    await reportInLyon('Custom:backup', 'INUSE')
    const args = ['set', 'Custom:backup', 'NOT_INUSE', '--for', '90s']
    expect(await cli([...args, '--data-dir', paris.directory])).toEqual({
      code: 0,
      out: '',
      err: '',
    })
  })

  test('succeeds if only the request for the other reports fails', async (t) => {
    const explain = vi.spyOn(paris.node, 'explain').mockImplementation(() => {
      throw new Error('a fault in the node')
    })
    t.onTestFinished(() => explain.mockRestore())

    expect(await runSet(paris, 'PJSIP/105', 'NOT_INUSE')).toEqual({ code: 0, out: '', err: '' })
    expect(explain).toHaveBeenCalledOnce()
  })

  test('is silent if it clears the lamp', async () => {
    await reportInLyon('PJSIP/104', 'INUSE')
    expect(await runSet(lyon, 'PJSIP/104', 'NOT_INUSE')).toEqual({ code: 0, out: '', err: '' })
  })
})
