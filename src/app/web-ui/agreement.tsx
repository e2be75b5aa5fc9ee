/**
 * The button in the web UI's header that shows whether all servers have the same states, using the
 * same comparison as `lampfield check`. Clicking it opens the details.
 */
import type { JSX } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import { formatConditions, type Condition } from '../../engine/model/condition.ts'
import type { Check } from '../api/schemas.ts'
import { useQuery, type QueryResult } from './data/api.ts'
import { CheckDialog } from './dialogs/check.tsx'
import { isLiveMember } from './data/absent-servers.ts'
import type { LiveCluster } from './data/live-cluster.ts'
import { formatTime, formatCount } from './format.ts'

/**
 * Interval between automatic comparisons of all servers' states. The interval is long, because a
 * comparison syncs with every server. A change in membership, connections or alarms triggers a comparison
 * immediately.
 */
const checkIntervalMs = 30_000
/**
 * A difference often ends within seconds, as when a new server is fetching the values. The
 * comparison is therefore repeated quickly for a while, and a difference is shown only if it recurs.
 */
const retries = { delayMs: 1000, max: 60 }

export function AgreementButton({ live }: { readonly live: LiveCluster }): JSX.Element {
  const [isOpen, setOpen] = useState(false)
  const [clickCount, setClickCount] = useState(0)
  const [retry, setRetry] = useState({ total: 0, inRow: 0 })
  const members = live.members.map(({ peer, status, connected }) => [peer, status, connected])
  const conditions = live.node?.conditions.map(({ kind, subject, severity }) => [
    kind,
    subject,
    severity,
  ])
  const result = useQuery(
    'check',
    {},
    {
      resetKey: JSON.stringify([members, conditions, clickCount]),
      refreshOn: [Math.floor(live.lastSeenAt / checkIntervalMs), retry.total],
    },
  )

  const isUnsettled = result.data !== undefined && hasUnsettledServer(result.data, live)
  useEffect(() => {
    if (!isUnsettled) return setRetry(({ total }) => ({ total, inRow: 0 }))
    if (retry.inRow >= retries.max) return undefined
    const repeat = (): void => setRetry({ total: retry.total + 1, inRow: retry.inRow + 1 })
    const timer = setTimeout(repeat, retries.delayMs)
    return () => clearTimeout(timer)
  }, [result.data])

  const { tone, text } = summarizeAgreement(live, isUnsettled && retry.inRow < 2 ? {} : result)
  const knowsOthers = live.members.length + live.unlisted.length > 1
  const openDialog = (): void => {
    setClickCount(clickCount + 1)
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
        onClick={openDialog}
      >
        {text}
      </button>
      {isOpen && (
        <CheckDialog {...result} knowsOthers={knowsOthers} onClose={() => setOpen(false)} />
      )}
    </>
  )
}

/** Whether the check has failed because of a running server, which may still be catching up. */
function hasUnsettledServer({ agreed, members }: Check, live: LiveCluster): boolean {
  const running = new Set(live.members.filter(isLiveMember).map(({ entity }) => entity))
  return (
    !agreed && members.some(({ entity, verdict }) => verdict === 'differs' && running.has(entity))
  )
}

interface AgreementSummary {
  readonly tone?: 'good' | 'warn' | 'bad'
  readonly text: string
}

function summarizeAgreement(
  { node, members, connection, lastSeenAt }: LiveCluster,
  { data, error }: QueryResult<Check>,
): AgreementSummary {
  const liveCount = members.filter(isLiveMember).length
  const hasDead = node?.conditions.some(({ kind }) => kind === 'server-dead') === true

  if (connection !== 'live') {
    return { text: `${formatCount(liveCount, 'server')} at ${formatTime(lastSeenAt)}` }
  }
  if (liveCount < 2) {
    return { tone: 'warn', text: hasDead ? 'All others unreachable' : 'Single server' }
  }
  if (error !== undefined) return { tone: 'warn', text: 'Comparison failed' }
  return data === undefined
    ? { text: 'Comparing servers…' }
    : summarizeCheck(data, node?.conditions)
}

function summarizeCheck(
  { agreed, members, alarms }: Check,
  conditions: readonly Condition[] = [],
): AgreementSummary {
  const total = members.length + 1
  const agreeingCount = members.filter(({ verdict }) => verdict === 'agrees').length + 1

  if (agreed && agreeingCount === total) return { tone: 'good', text: `${total} servers agree` }
  // The servers that were compared agree, but some were skipped. The check skips a server that is
  // restarting, leaves during the check, or can be reached only through another server.
  if (agreed) return { tone: 'good', text: `No difference, ${total - agreeingCount} not compared` }
  if (members.some(({ verdict }) => verdict === 'differs')) {
    return { tone: 'bad', text: 'Servers differ' }
  }

  const pendingMessages = formatConditions(
    conditions.filter(({ severity }) => severity === 'pending'),
  )
  const raisedAlarms = alarms.filter((message) => !pendingMessages.includes(message))
  if (raisedAlarms.length > 0) {
    return { tone: 'bad', text: formatCount(raisedAlarms.length, 'alarm') }
  }
  if (alarms.length > 0) return { tone: 'warn', text: `${alarms.length} pending` }
  return { tone: 'warn', text: `${agreeingCount} of ${total} servers agree` }
}
