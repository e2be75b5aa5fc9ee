import { expect, test } from 'vitest'
import { daemonWording } from '../../../src/app/user-io/wording.ts'
import { engineConditionKindsIn } from '../../../src/engine/model/condition.ts'
import { optionWording } from '../../../src/engine/model/wording.ts'
import { FaithfulCluster } from '../../support/virtual-cluster.ts'

test("an application's messages name no setting or command of the daemon", () => {
  const texts = [
    ...Object.values(optionWording).filter((phrase) => typeof phrase === 'string'),
    ...Object.values(engineConditionKindsIn(optionWording)).map(({ remedy }) => remedy),
  ]
  expect(texts.filter((text) => /lampfield |\w_\w|--\w|setting|\.conf/.test(text))).toEqual([])
})

test.for([
  { reader: 'an application', wording: undefined, advice: 'call node.forget("server2").' },
  { reader: 'the daemon', wording: daemonWording, advice: 'run "lampfield forget server2".' },
])('tells $reader how to forget a dead server', async ({ wording, advice }) => {
  const cluster = new FaithfulCluster({ seed: 1 })
  const [first, second] = await cluster.add(2, { wording })
  await cluster.settle()
  second.kill()

  const findAlarm = () => first.node.conditions().find(({ kind }) => kind === 'server-dead')
  await cluster.waitFor(() => findAlarm() !== undefined)
  expect(findAlarm()!.remedy).toContain(advice)
})
