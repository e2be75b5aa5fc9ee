/**
 * Entry point of the web UI: renders its header, and lays out the grid of lamps, the sidebar cards
 * and the dialogs.
 */
/*! This page contains Preact (MIT License, Copyright (c) 2015-present Jason Miller). */
import { render, type JSX } from 'preact'
import { useMemo, useState } from 'preact/hooks'
import { describeLateFollowers, type ServerRef } from './data/absent-servers.ts'
import { AgreementButton } from './agreement.tsx'
import { Banners } from './banners.tsx'
import { readLocalStorage, reloadWithoutCredentials, writeLocalStorage } from './browser.ts'
import { FeedCard } from './cards/feed.tsx'
import { HintsCard } from './cards/hints.tsx'
import { MailboxesCard } from './cards/mailboxes.tsx'
import { ServersCard } from './cards/servers.tsx'
import { SetStateCard } from './cards/set-state.tsx'
import { ValuesCard } from './cards/values.tsx'
import { ignoreClickThrough } from './dialogs/dialog.tsx'
import { ExplainDialog } from './dialogs/explain.tsx'
import { ForgetDialog } from './dialogs/forget.tsx'
import { PersonDialog } from './dialogs/person.tsx'
import { keepFocus } from './focus.ts'
import { LampPanel } from './lamps/lamps.tsx'
import { useLiveCluster } from './data/live-cluster.ts'
import { DismissibleBanner, NoticesContext, useNoticesState } from './notices.tsx'
import { OverruledEdit } from './overruled-edit.tsx'
import { createSearchFilter } from './search.ts'
import type { KeyContent } from './data/value-edits.ts'
import { useViewSettings, type ViewSettings } from './view.ts'

const connectionPills = {
  connecting: { tone: 'warn', text: 'Connecting' },
  live: { tone: 'good', text: 'Live' },
  lost: { tone: 'bad', text: 'Reconnecting' },
  waiting: { tone: 'bad', text: 'Waiting' },
  refused: { tone: 'bad', text: 'Logged out' },
}
/** How many of the user's latest edits are watched, in case another server's write replaces them. */
const maxWatchedEdits = 50

function App(): JSX.Element {
  const live = useLiveCluster()
  const [explainedDevice, setExplainedDevice] = useState<string>()
  const [chosenPerson, setChosenPerson] = useState<string>()
  const [serverToForget, setServerToForget] = useState<ServerRef>()
  const [view, setView] = useViewSettings()
  const [edits, setEdits] = useState<readonly KeyContent[]>([])
  // A save can end long after it began, so this must not rely on `edits`.
  const watchEdit = (edit: KeyContent): void =>
    setEdits((earlier) =>
      [edit, ...earlier.filter(({ key }) => key !== edit.key)].slice(0, maxWatchedEdits),
    )
  const notices = useNoticesState()

  const { node, connection, canWrite } = live
  document.title = node === undefined ? 'Lampfield' : `${node.name} · Lampfield`

  const search = useMemo(() => createSearchFilter(view.search), [view.search])
  const changeView = (change: Partial<ViewSettings>): void => {
    setView(change)
    const lists = 'search' in change ? '#field, .side, .side ul' : '#field'
    for (const list of document.querySelectorAll(lists)) list.scrollTo(0, 0)
  }
  const showServer = (name: string): void => {
    changeView({ search: name })
    window.scrollTo(0, 0)
  }

  return (
    <NoticesContext.Provider value={notices}>
      <div
        class={`page ${connection}`}
        data-sidebar={view.sidebar}
        onClickCapture={ignoreClickThrough}
      >
        <header id="top">
          <img src="page/icon.svg" alt="" width="30" height="30" />
          <h1>
            Lampfield{' '}
            <small>
              {node && `${node.name} · cluster ${node.cluster} · ${node.entity} · ${node.version}`}
            </small>
          </h1>
          <span class="pill" id="connection" data-tone={connectionPills[connection].tone}>
            {connectionPills[connection].text}
          </span>
          {node && !canWrite && <span class="pill">Read-only</span>}
          {node && <AgreementButton live={live} />}
          <input
            id="search"
            type="search"
            placeholder="Search ( / )"
            aria-label="Search lamps, hints, mailboxes, values and the feed"
            title="Names, PJSIP/*, servers and states, in any order"
            value={view.search}
            onInput={({ currentTarget }) => changeView({ search: currentTarget.value })}
            onKeyDown={focusFirstResult}
          />
          <ThemeButton />
        </header>
        <main class={view.search.trim() === '' ? undefined : 'searching'}>
          <LampPanel
            live={live}
            search={search}
            view={view}
            onViewChange={changeView}
            onChoose={(tile) =>
              tile.kind === 'person'
                ? setChosenPerson(tile.person.number)
                : setExplainedDevice(tile.device)
            }
          />
          <div class="side">
            <Banners live={live} onShowServers={() => setView({ sidebar: 'shown' })}>
              {notices.failures.map((message) => (
                <DismissibleBanner
                  key={message}
                  title="Check your change"
                  message={message}
                  onDismiss={() => notices.dismissFailure(message)}
                />
              ))}
              {edits.map((edit) => (
                <OverruledEdit
                  key={edit.key}
                  edit={edit}
                  live={live}
                  onDismiss={() => setEdits(edits.filter((other) => other !== edit))}
                />
              ))}
            </Banners>
            <ServersCard
              servers={live}
              canWrite={canWrite}
              onChoose={showServer}
              onForget={setServerToForget}
            />
            <FeedCard live={live} search={search} />
            {node && <SetStateCard live={live} onChoose={setExplainedDevice} />}
            <ValuesCard live={live} search={search} onEdited={watchEdit} />
            <MailboxesCard live={live} search={search} />
            <HintsCard live={live} search={search} onChoose={setExplainedDevice} />
          </div>
        </main>
        <nav aria-label="Sections">
          <a href="#top">Lamps</a>
          <a href="#servers">Servers</a>
          <a href="#feed">Feed</a>
          <a href="#values">Values</a>
          <a href="#mailboxes">MWI</a>
          <a href="#hints">Hints</a>
        </nav>
        {chosenPerson !== undefined && (
          <PersonDialog
            number={chosenPerson}
            live={live}
            onChoose={setExplainedDevice}
            onClose={() => setChosenPerson(undefined)}
          />
        )}
        {explainedDevice !== undefined && (
          <ExplainDialog
            device={explainedDevice}
            live={live}
            onClose={() => setExplainedDevice(undefined)}
          />
        )}
        {serverToForget !== undefined && (
          <ForgetDialog
            server={serverToForget}
            live={live}
            onClose={() => setServerToForget(undefined)}
          />
        )}
        <p id="notice" role="status">
          {notices.notice?.(describeLateFollowers(live))}
        </p>
      </div>
    </NoticesContext.Provider>
  )
}

/**
 * A button that cycles through the system, light and dark colour themes, and remembers the choice
 * in local storage.
 */
function ThemeButton(): JSX.Element {
  const themes = ['system', 'light', 'dark'] as const
  const [theme, setTheme] = useState(
    () => themes.find((candidate) => candidate === readLocalStorage('theme')) ?? 'system',
  )
  document.documentElement.dataset['theme'] = theme
  const cycleTheme = (): void => {
    const nextTheme = themes[(themes.indexOf(theme) + 1) % themes.length]!
    writeLocalStorage('theme', nextTheme)
    setTheme(nextTheme)
  }
  return (
    <button type="button" id="theme" aria-label={`Colours: ${theme}`} onClick={cycleTheme}>
      {{ system: '◐', light: '☀', dark: '☾' }[theme]}
    </button>
  )
}

/** Moves the focus from the search field to the lamps, or else to the first card with a result. */
function focusFirstResult(event: KeyboardEvent): void {
  if ((event.key !== 'Enter' && event.key !== 'ArrowDown') || event.isComposing) return

  event.preventDefault()
  const list = document.querySelector<HTMLElement>('.hits #field, .card.hits ul')
  const firstButton = list?.querySelector<HTMLElement>('li:first-child button')
  const target = firstButton ?? list
  list?.scrollTo(0, 0)
  target?.focus()
}

if (!reloadWithoutCredentials()) {
  keepFocus()
  render(<App />, document.getElementById('app')!)
}

document.addEventListener('keydown', (event) => {
  if (event.key !== '/' || event.target instanceof HTMLInputElement) return
  event.preventDefault()
  const searchField = document.querySelector<HTMLInputElement>('#search')!
  searchField.focus()
  searchField.select()
})
