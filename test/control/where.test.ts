/** Questions that a dialplan and an administrator ask about one phone or mailbox. */
import { expect, test } from 'vitest'
import { cli } from '../cli/cli.ts'
import { ServedNode } from './served-node.ts'

test('a dialplan that picks up a call gets only the servers where the phone rings', async () => {
  await using alpha = await ServedNode.start('alpha')
  await using beta = await ServedNode.start('beta', [alpha])
  const where = async (query: string): Promise<string> => (await fetch(`${alpha.url}/where/PJSIP/101${query}`)).text()
  await alpha.node.set('device_state', 'PJSIP/101', 'NOT_INUSE')
  expect(await where('?ringing=true')).toBe('none')
  await beta.node.set('device_state', 'PJSIP/101', 'RINGINUSE')
  await expect.poll(() => where('')).toBe('alpha,beta')
  expect(await where('?ringing=true')).toBe('beta')
})

test('explain knows a mailbox by the name that mailboxes lists', async () => {
  await using alpha = await ServedNode.start('alpha')
  await alpha.node.set('mwi', '104@default', { newMessages: 3, oldMessages: 0 })
  expect((await cli(['explain', '104@default', '--data-dir', alpha.directory])).out).toContain('104@default is 3 new, 0 old.')
})
