/** The page: its header, and the layout of its parts. */
/*! This page contains Preact (MIT License, Copyright (c) 2015-present Jason Miller). */
import { render, type JSX } from 'preact'
import { useRef, useState } from 'preact/hooks'
import type { Member } from '../schemas.ts'
import { Agreement } from './agreement.tsx'
import { Banners } from './banners.tsx'
import { recall, remember } from './browser.ts'
import { Feed } from './cards/feed.tsx'
import { Hints } from './cards/hints.tsx'
import { Mailboxes } from './cards/mailboxes.tsx'
import { Servers } from './cards/servers.tsx'
import { SetState } from './cards/set-state.tsx'
import { Values } from './cards/values.tsx'
import { Explain } from './dialogs/explain.tsx'
import { Forget } from './dialogs/forget.tsx'
import { Lamps } from './lamps.tsx'
import { useLive } from './live.ts'
import { searchFor } from './search.ts'
import { useView } from './view.ts'

const connectionPills = {
  connecting: { tone: 'warn', text: 'Connecting' },
  live: { tone: 'good', text: 'Live' },
  lost: { tone: 'bad', text: 'Reconnecting' },
  refused: { tone: 'bad', text: 'Logged out' },
}
const noticeMs = 6000

function App(): JSX.Element {
  const live = useLive()
  const [device, setDevice] = useState<string>()
  const [forgotten, setForgotten] = useState<Member>()
  const [view, changeView] = useView()
  const side = useRef<HTMLDivElement>(null)
  const [notice, setNotice] = useState('')
  const silence = useRef<ReturnType<typeof setTimeout>>(undefined)
  const tell = (sentence: string): void => {
    setNotice(sentence)
    clearTimeout(silence.current)
    silence.current = setTimeout(() => setNotice(''), noticeMs)
  }

  const { node, members, connection, canWrite } = live
  document.title = node === undefined ? 'Lampfield' : `${node.name} · Lampfield`

  const search = searchFor(view.search)
  const find = (text: string): void => {
    changeView({ search: text })
    side.current!.scrollTo(0, 0)
  }
  const showServer = (name: string): void => {
    find(name)
    document.getElementById('lamps')!.scrollIntoView({ block: 'nearest' })
  }

  return (
    <div class={`page ${connection}`}>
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
          aria-label="Search lamps, hints, mailboxes, values and the feed"
          title="Names, PJSIP/*, servers and states, in any order"
          value={view.search}
          onInput={({ currentTarget }) => find(currentTarget.value)}
        />
        <span class="pill" id="connection" data-tone={connectionPills[connection].tone}>
          {connectionPills[connection].text}
        </span>
        {node && !canWrite && <span class="pill">Read-only</span>}
        {node && <Agreement live={live} />}
        <Theme />
      </header>
      <main class={view.search.trim() === '' ? undefined : 'searching'}>
        <Lamps live={live} search={search} view={view} onView={changeView} onChoose={setDevice} />
        <div class="side" ref={side}>
          <Banners live={live} />
          <Servers
            members={members}
            canWrite={canWrite}
            onChoose={showServer}
            onForget={setForgotten}
          />
          <Feed live={live} search={search} />
          {canWrite && <SetState tell={tell} />}
          <Values live={live} search={search} tell={tell} />
          <Mailboxes live={live} search={search} />
          <Hints live={live} search={search} onChoose={setDevice} />
        </div>
      </main>
      <nav aria-label="Parts of the page">
        <a href="#lamps">Lamps</a>
        <a href="#servers">Servers</a>
        <a href="#feed">Feed</a>
        <a href="#values">Values</a>
        <a href="#mailboxes">MWI</a>
        <a href="#hints">Hints</a>
      </nav>
      {device !== undefined && (
        <Explain device={device} live={live} onClose={() => setDevice(undefined)} />
      )}
      {forgotten !== undefined && (
        <Forget
          server={forgotten}
          live={live}
          tell={tell}
          onClose={() => setForgotten(undefined)}
        />
      )}
      <p id="notice" role="status">
        {notice}
      </p>
    </div>
  )
}

/** Colours as in the system, light or dark. */
function Theme(): JSX.Element {
  const themes = ['system', 'light', 'dark'] as const
  const [theme, setTheme] = useState(
    () => themes.find((each) => each === recall('theme')) ?? 'system',
  )
  document.documentElement.dataset['theme'] = theme
  const change = (): void => {
    const next = themes[(themes.indexOf(theme) + 1) % themes.length]!
    remember('theme', next)
    setTheme(next)
  }
  return (
    <button type="button" id="theme" aria-label={`Colours: ${theme}`} onClick={change}>
      {{ system: '◐', light: '☀', dark: '☾' }[theme]}
    </button>
  )
}

render(<App />, document.getElementById('app')!)

document.addEventListener('keydown', (event) => {
  if (event.key !== '/' || event.target instanceof HTMLInputElement) return
  event.preventDefault()
  document.getElementById('search')!.focus()
})
