/** The dialogs of the page, such as the explanation of a lamp. */
import type { ComponentChildren, JSX } from 'preact'
import { useEffect, useRef, useState } from 'preact/hooks'
import { pathOf } from '../client/path.ts'
import type { Check, Explanation, History, Member } from '../schemas.ts'
import { colourOf, Mark, Name } from './lamps.tsx'
import { ask, type Live } from './live.ts'
import { clockTime, expiryNote, wordOf } from './words.ts'

const checkMaxMs = 15_000
const hourMs = 3_600_000
const reportsMax = 200

/** Asks the node now, and again when the versions change. */
function useAnswer<Answer>(
  path: string,
  versions: readonly unknown[],
  waitMs?: number,
): { readonly answer?: Answer; readonly error?: string } {
  const [result, setResult] = useState<{ readonly answer?: Answer; readonly error?: string }>({})
  useEffect(() => {
    let isOld = false
    ask<Answer>(path, 'GET', waitMs).then(
      (answer) => isOld || setResult({ answer }),
      (error: Error) => isOld || setResult({ error: error.message }),
    )
    return () => void (isOld = true)
  }, [path, ...versions])
  return result
}

interface SheetProps {
  readonly id: string
  readonly title: ComponentChildren
  readonly error: string | undefined
  readonly onClose: () => void
  readonly children: ComponentChildren
}

function Sheet({ id, title, error, onClose, children }: SheetProps): JSX.Element {
  const dialog = useRef<HTMLDialogElement>(null)
  useEffect(() => dialog.current!.showModal(), [])
  return (
    // A click beside the sheet lands on the dialog itself.
    <dialog
      id={id}
      ref={dialog}
      aria-labelledby={`${id}-title`}
      onClose={onClose}
      onClick={({ target }) => target === dialog.current && dialog.current!.close()}
    >
      <div>
        <h2 id={`${id}-title`}>
          {title}
          <button type="button" aria-label="Close" onClick={() => dialog.current!.close()}>
            ✕
          </button>
        </h2>
        {error === undefined ? children : <p class="rule">{error}</p>}
      </div>
    </dialog>
  )
}

interface ExplainProps {
  readonly device: string
  /** The state that the lamp shows now. */
  readonly state: unknown
  /** Changes every two seconds: servers can report other states that leave the lamp as it is. */
  readonly heard: unknown
  readonly onClose: () => void
}

/** Why a lamp shows what it shows: now, and during the last hour. */
export function Explain({ device, state, heard, onClose }: ExplainProps): JSX.Element {
  const path = pathOf(device)
  const { answer, error } = useAnswer<Explanation>(`/explain/${path}`, [state, heard])
  const [since] = useState(() => Date.now() - hourMs)
  const past = useAnswer<History>(`/history/${path}?since=${new Date(since).toISOString()}`, [
    state,
    JSON.stringify(answer?.entries),
  ])
  const title = (
    <>
      <Mark state={state} />
      <span>
        <Name>{device}</Name> <small>{wordOf(state)}</small>
      </span>
    </>
  )
  return (
    <Sheet id="explain" title={title} error={error} onClose={onClose}>
      <p class="rule">{answer?.rule}</p>
      <ul>
        {answer?.entries.map(({ entity, name, value, time, status, counted, expiresAt }) => (
          <li key={entity} class={counted ? '' : 'ignored'}>
            <Mark state={value} /> <b>{name}</b> <span>{wordOf(value)}</span>
            <small>
              {time === 0
                ? 'since before it joined'
                : `since ${new Date(time).toLocaleString(undefined, { hour12: false })}`}
              {expiryNote(expiresAt)}
              {counted ? '' : ` · does not count (${status})`}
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
  const [start, end] = [Date.parse(since), Date.now()]
  const changes = events.filter((event) => event.type === 'change')
  const parts = [
    { from: start, state: changes[0]?.before ?? (changes.length === 0 ? state : null) },
  ]
  for (const { timestamp, after } of changes)
    parts.push({ from: Date.parse(timestamp), state: after })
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

/** Compares the node with all other servers. */
export function CheckResult({ onClose }: { readonly onClose: () => void }): JSX.Element {
  const { answer, error } = useAnswer<Check>('/check', [], checkMaxMs)
  const title =
    answer === undefined
      ? 'Asking all servers…'
      : answer.agreed
        ? 'All reachable servers agree'
        : 'Not all servers agree'
  const verdicts = { agrees: 'agrees', differs: 'differs', unreachable: 'cannot be reached' }
  return (
    <Sheet id="check" title={title} error={error} onClose={onClose}>
      {answer?.alarms.map((alarm) => (
        <p class="rule" key={alarm}>
          {alarm}
        </p>
      ))}
      <ul>
        {answer?.members.map(({ entity, name, verdict, findings }) => (
          <li key={entity}>
            <b>{name}</b> <span>{verdicts[verdict]}</span> <small>{findings.join(' · ')}</small>
          </li>
        ))}
      </ul>
      {answer?.members.length === 0 && <p class="rule">There is no other server.</p>}
      {answer?.notes.map((note) => (
        <p key={note}>
          <small>{note}</small>
        </p>
      ))}
    </Sheet>
  )
}

interface ForgetProps {
  readonly server: Member
  readonly live: Live
  readonly tell: (sentence: string) => void
  readonly onClose: () => void
}

/** Asks before a dead server leaves the lists of all others. */
export function Forget({
  server: { entity, name },
  live,
  tell,
  onClose,
}: ForgetProps): JSX.Element {
  const [error, setError] = useState<string>()
  const forget = async (): Promise<void> => {
    try {
      await ask(`/members/${entity}`, 'DELETE')
      tell(`${name} is forgotten`)
      onClose()
      await live.refresh()
    } catch (failure) {
      setError((failure as Error).message)
    }
  }
  return (
    <Sheet id="forget" title={`Forget ${name}?`} error={error} onClose={onClose}>
      <p class="rule">
        All servers remove it from their lists, with its last known lamps. Do this when it was taken
        away for good. If it starts again, it joins again.
      </p>
      <button type="button" class="main" onClick={() => void forget()}>
        Forget {name}
      </button>
    </Sheet>
  )
}
