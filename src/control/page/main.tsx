/** The page: its head, its banners, and the layout of its parts. */
/*! This page contains Preact (MIT License, Copyright (c) 2015-present Jason Miller). */
import { render, type JSX } from 'preact'
import { useRef, useState } from 'preact/hooks'
import type { Member } from '../schemas.ts'
import { CheckResult, Explain, Forget } from './dialogs.tsx'
import { Lamps } from './lamps.tsx'
import { isHere, Live } from './live.ts'
import { searchFor } from './search.ts'
import { Feed, Hints, Mailboxes, Servers, SetState, Values } from './side.tsx'
import { clockTime } from './words.ts'

const noticeMs = 6000

function App({ live }: { readonly live: Live }): JSX.Element {
  const [device, setDevice] = useState<string>()
  const [isChecking, setChecking] = useState(false)
  const [taken, setTaken] = useState<Member>()
  const [text, setText] = useState('')
  const [notice, setNotice] = useState('')
  const silence = useRef<ReturnType<typeof setTimeout>>(undefined)
  const tell = (sentence: string): void => {
    setNotice(sentence)
    clearTimeout(silence.current)
    silence.current = setTimeout(() => setNotice(''), noticeMs)
  }
  const { node, members, connection } = live
  document.title = node === undefined ? 'Lampfield' : `${node.name} · Lampfield`
  const agreement = agreementOf(live)
  const search = searchFor(text)
  const showServer = (name: string): void => {
    setText(name)
    document.getElementById('lamps')!.scrollIntoView({ block: 'nearest' })
  }
  return (
    <div class={connection}>
      <header>
        <img src="page/icon.svg" alt="" width="30" height="30" />
        <h1>
          Lampfield{' '}
          <small>
            {node && `${node.name} · cluster ${node.cluster} · ${node.entity} · ${node.version}`}
          </small>
        </h1>
        <input
          id="search"
          type="search"
          placeholder="Search ( / )"
          aria-label="Search lamps, hints, mailboxes and the feed"
          title="Names, PJSIP/*, servers and states, in any order"
          value={text}
          onInput={({ currentTarget }) => setText(currentTarget.value)}
        />
        <span
          class="pill"
          id="connection"
          data-tone={{ connecting: 'warn', live: 'good', lost: 'bad', refused: 'bad' }[connection]}
        >
          {
            { connecting: 'Connecting', live: 'Live', lost: 'Reconnecting', refused: 'Logged out' }[
              connection
            ]
          }
        </span>
        {agreement && (
          <button
            type="button"
            class="pill"
            id="agreement"
            data-tone={agreement.tone}
            title="Compare all servers now"
            onClick={() => setChecking(true)}
          >
            {agreement.text}
          </button>
        )}
        <Theme />
      </header>
      <Banners live={live} />
      <main>
        <Lamps live={live} search={search} onChoose={setDevice} />
        <div class="side">
          <Servers members={members} onChoose={showServer} onForget={setTaken} />
          <SetState tell={tell} />
          <Feed live={live} search={search} />
          <Hints live={live} search={search} onChoose={setDevice} />
          <Mailboxes live={live} search={search} />
          <Values live={live} search={search} />
        </div>
      </main>
      <nav aria-label="Parts of the page">
        <a href="#lamps">Lamps</a>
        <a href="#servers">Servers</a>
        <a href="#feed">Feed</a>
        <a href="#hints">Hints</a>
        <a href="#mailboxes">Mail</a>
      </nav>
      {device !== undefined && (
        <Explain
          device={device}
          state={live.lamp(device)?.value}
          heard={node}
          onClose={() => setDevice(undefined)}
        />
      )}
      {isChecking && <CheckResult onClose={() => setChecking(false)} />}
      {taken !== undefined && (
        <Forget server={taken} live={live} tell={tell} onClose={() => setTaken(undefined)} />
      )}
      <p id="notice" role="status">
        {notice}
      </p>
    </div>
  )
}

/** Undefined while nothing is known. */
function agreementOf({
  members,
  connection,
  heardAt,
}: Live): { readonly tone?: string; readonly text: string } | undefined {
  const here = members.filter(isHere)
  if (here.length === 0) return undefined
  if (connection !== 'live') return { text: `${here.length} servers at ${clockTime(heardAt)}` }
  const incomplete = here.filter(({ complete }) => !complete).map(({ name }) => name)
  const dead = members.filter(({ status }) => status === 'dead').length
  const tone = incomplete.length + dead > 0 ? 'warn' : 'good'
  if (incomplete.length > 0) return { tone, text: `Waiting for states of ${incomplete.join(', ')}` }
  if (here.length < 2) return { tone: 'warn', text: dead > 0 ? 'Cut off from all others' : 'Alone' }
  return {
    tone,
    text: `${here.length}${dead > 0 ? ` of ${here.length + dead}` : ''} servers agree`,
  }
}

/** Colours as in the system, light or dark. */
function Theme(): JSX.Element {
  const themes = ['system', 'light', 'dark'] as const
  const [theme, setTheme] = useState(
    themes.find((each) => each === localStorage.getItem('theme')) ?? 'system',
  )
  document.documentElement.dataset['theme'] = theme
  const change = (): void => {
    const next = themes[(themes.indexOf(theme) + 1) % themes.length]!
    localStorage.setItem('theme', next)
    setTheme(next)
  }
  return (
    <button type="button" id="theme" aria-label={`Colours: ${theme}`} onClick={change}>
      {{ system: '◐', light: '☀', dark: '☾' }[theme]}
    </button>
  )
}

/** What people must know before they believe what the page shows. */
function Banners({
  live: { node, members, connection, heardAt },
}: {
  readonly live: Live
}): JSX.Element {
  const dead = members.filter(({ status }) => status === 'dead').map(({ name }) => name)
  const names =
    dead.length > 4 ? `${dead.slice(0, 3).join(', ')} and ${dead.length - 3} more` : dead.join(', ')
  return (
    <section aria-label="Notices">
      {connection === 'lost' && (
        <p role="alert" class="banner" data-tone="bad">
          <b>Connection lost</b> This is how it was at {clockTime(heardAt)}. The page tries to
          connect again.
        </p>
      )}
      {connection === 'refused' && (
        <p role="alert" class="banner" data-tone="bad">
          <b>The token was changed</b> This is how it was at {clockTime(heardAt)}.{' '}
          <button type="button" onClick={() => location.reload()}>
            Log in again
          </button>
        </p>
      )}
      {dead.length > 0 && (
        <p role="alert" class="banner" data-tone="bad">
          <b>{dead.length === 1 ? '1 server is' : `${dead.length} servers are`} unreachable</b>{' '}
          {names}: stopped, or behind a cut of the network. Lamps from there are grey, and do not
          count until the connection is back. A server that was taken away for good can be forgotten
          in the <a href="#servers">list of servers</a>.
        </p>
      )}
      {[...new Set([...(node?.problems ?? []), ...members.flatMap(({ alarms }) => alarms)])].map(
        (alarm) => (
          <p role="alert" class="banner" data-tone="bad" key={alarm}>
            <b>Alarm</b> {alarm}
          </p>
        ),
      )}
      {node?.keyed === false && (
        <p class="banner" data-tone="warn">
          <b>Open cluster</b> Everyone on the network can join and change states. Give all servers
          the same key: <code>lampfield invite</code>
        </p>
      )}
    </section>
  )
}

let isDrawing = false
const live: Live = new Live(() => {
  if (isDrawing) return
  isDrawing = true
  requestAnimationFrame(draw)
})
function draw(): void {
  isDrawing = false
  render(<App live={live} />, document.getElementById('app')!)
}
draw()

document.addEventListener('keydown', (event) => {
  if (event.key !== '/' || event.target instanceof HTMLInputElement) return
  event.preventDefault()
  document.getElementById('search')!.focus()
})
