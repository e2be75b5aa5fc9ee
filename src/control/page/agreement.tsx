/** Whether the servers agree, as `lampfield check` finds it: a button in the header, and details. */
import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import { sentencesOf, type Condition } from '../../model/condition.ts'
import type { Check } from '../schemas.ts'
import { useAnswer, type Result } from './api.ts'
import { CheckResult } from './dialogs/check.tsx'
import { isHere, type Live } from './live.ts'
import { clockTime, counted } from './words.ts'

/** A check syncs with every server, so it is repeated rarely while no member changes. */
const checkEveryMs = 30_000
const checkMaxMs = 15_000

export function Agreement({ live }: { readonly live: Live }): JSX.Element {
  const [isOpen, setOpen] = useState(false)
  const [clicks, setClicks] = useState(0)
  const members = live.members.map(({ peer, status }) => [peer, status])
  const conditions = live.node?.conditions?.map(({ kind, subject, severity }) => [
    kind,
    subject,
    severity,
  ])
  const result = useAnswer<Check>('/check', {
    validFor: JSON.stringify([members, conditions, clicks]),
    refreshOn: [Math.floor(live.heardAt / checkEveryMs)],
    waitMs: checkMaxMs,
  })

  const { tone, text } = summaryOf(live, result)
  const open = (): void => {
    setClicks(clicks + 1)
    setOpen(true)
  }
  return (
    <>
      <button
        type="button"
        class="pill"
        id="agreement"
        data-tone={tone}
        title="Compare all servers now"
        onClick={open}
      >
        {text}
      </button>
      {isOpen && <CheckResult {...result} onClose={() => setOpen(false)} />}
    </>
  )
}

interface Summary {
  readonly tone?: 'good' | 'warn' | 'bad'
  readonly text: string
}

function summaryOf(
  { node, members, connection, heardAt }: Live,
  { answer, error }: Result<Check>,
): Summary {
  const here = members.filter(isHere).length
  const hasDead = node?.conditions?.some(({ kind }) => kind === 'server-dead') === true

  if (connection !== 'live') return { text: `${counted(here, 'server')} at ${clockTime(heardAt)}` }
  if (here < 2) return { tone: 'warn', text: hasDead ? 'All others unreachable' : 'Single server' }
  if (error !== undefined) return { tone: 'warn', text: 'Comparison failed' }
  return answer === undefined ? { text: 'Comparing servers…' } : verdictOf(answer, node?.conditions)
}

function verdictOf(
  { agreed, members, alarms }: Check,
  conditions: readonly Condition[] = [],
): Summary {
  const total = members.length + 1
  const agreeing = members.filter(({ verdict }) => verdict === 'agrees').length + 1

  if (agreed && agreeing === total) return { tone: 'good', text: `${total} servers agree` }
  // A check does not compare servers that are reached only through relays.
  if (agreed) return { tone: 'good', text: `No difference, ${total - agreeing} not compared` }
  if (members.some(({ verdict }) => verdict === 'differs')) {
    return { tone: 'bad', text: 'Servers differ' }
  }

  const pending = sentencesOf(conditions.filter(({ severity }) => severity === 'pending'))
  const raised = alarms.filter((message) => !pending.includes(message))
  if (raised.length > 0) return { tone: 'bad', text: counted(raised.length, 'alarm') }
  if (alarms.length > 0) return { tone: 'warn', text: `${alarms.length} pending` }
  return { tone: 'warn', text: `${agreeing} of ${total} servers agree` }
}
