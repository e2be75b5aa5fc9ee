/** The dialog of a lamp: why it shows its state, now and during the last hour. */
import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import { isCustom } from '../../../model/name.ts'
import { pathOf } from '../../client/path.ts'
import type { Explanation, History } from '../../schemas.ts'
import { useAnswer } from '../api.ts'
import type { Live } from '../live.ts'
import { colourOf, Mark, Name } from '../marks.tsx'
import { clockTime, expiryNote, shortTime, wordOf } from '../words.ts'
import { Failure, Sheet } from './sheet.tsx'
import { Switch } from './switch.tsx'

const hourMs = 3_600_000
const reportsMax = 200

interface ExplainProps {
  readonly device: string
  readonly live: Live
  readonly onClose: () => void
}

export function Explain({ device, live, onClose }: ExplainProps): JSX.Element {
  const state = live.states.devices.get(device)?.value
  const lastAt = live.states.lamp(device)?.lastAt
  const path = pathOf(device)

  // `live.node` is replaced at each poll, which finds reports that leave the lamp as it is.
  const { answer, error } = useAnswer<Explanation>(`/explain/${path}`, {
    refreshOn: [state, live.node],
  })
  const [since] = useState(() => new Date(Date.now() - hourMs).toISOString())
  const past = useAnswer<History>(`/history/${path}?since=${since}`, {
    refreshOn: [state, JSON.stringify(answer?.entries)],
  })

  const title = (
    <>
      <Mark state={state} />
      <span>
        <Name>{device}</Name>{' '}
        <small>
          {lastAt === undefined ? wordOf(state) : `No state since ${shortTime(lastAt)}`}
        </small>
      </span>
    </>
  )
  return (
    <Sheet id="explain" title={title} onClose={onClose}>
      <Failure error={error} />
      {answer && live.canWrite && isCustom(device) && <Switch explanation={answer} />}
      {answer && <p class="rule">{answer.rule}</p>}
      <ul>
        {answer?.entries.map(({ entity, name, value, time, status, counted, expiresAt }) => (
          <li key={entity} class={counted ? '' : 'ignored'}>
            <Mark state={value} /> <b>{name}</b> <span>{wordOf(value)}</span>
            <small>
              {time === 0
                ? 'since before it joined'
                : `since ${new Date(time).toLocaleString(undefined, { hour12: false })}`}
              {expiryNote(expiresAt)}
              {counted ? '' : ` · ignored (${status})`}
            </small>
          </li>
        ))}
      </ul>
      {past.answer && <Timeline history={past.answer} state={state} />}
    </Sheet>
  )
}

/** The cluster state as a bar, and below it what each server reported. */
function Timeline({
  history: { since, events },
  state,
}: {
  readonly history: History
  readonly state: unknown
}): JSX.Element {
  const start = Date.parse(since)
  const end = Date.now()
  const changes = events.filter((event) => event.type === 'change')
  const parts = [
    { from: start, state: changes[0]?.before ?? (changes.length === 0 ? state : null) },
  ]
  for (const { timestamp, after } of changes) {
    parts.push({ from: Date.parse(timestamp), state: after })
  }
  const reports = events
    .filter((event) => event.type === 'entry')
    .reverse()
    .slice(0, reportsMax)
  return (
    <section id="history">
      <h3>
        Since {clockTime(since)} <small>{reports.length === 0 ? 'nothing changed' : ''}</small>
      </h3>
      <div class="timeline" aria-hidden="true">
        {parts.map(({ from, state }, index) => (
          <i
            key={from}
            title={`${clockTime(from)}: ${wordOf(state)}`}
            style={{ ...colourOf(state), flexGrow: (parts[index + 1]?.from ?? end) - from }}
          />
        ))}
      </div>
      <ul>
        {reports.map(({ timestamp, entityName, value }, index) => (
          <li key={index}>
            <time>{clockTime(timestamp)}</time> <b>{entityName}</b>{' '}
            <span>{value === null ? 'no longer reports it' : wordOf(value)}</span>
          </li>
        ))}
      </ul>
    </section>
  )
}
