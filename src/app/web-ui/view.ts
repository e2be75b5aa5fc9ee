/**
 * The web UI's search, filter and layout settings. They are stored in the URL, so that a view can
 * be bookmarked or opened on a wall display.
 */
import { useState } from 'preact/hooks'

const groupings = ['kind', 'person', 'server', 'none'] as const

export interface ViewSettings {
  readonly search: string
  readonly group: (typeof groupings)[number]
  readonly density: 'normal' | 'dense'
  /** Only lamps in this state are shown. An empty string shows all lamps. */
  readonly state: string
  readonly sidebar: 'shown' | 'hidden'
}

const defaults: ViewSettings = {
  search: '',
  group: 'kind',
  density: 'normal',
  state: '',
  sidebar: 'shown',
}

export function useViewSettings(): readonly [
  ViewSettings,
  (change: Partial<ViewSettings>) => void,
] {
  const [view, setView] = useState(readViewFromUrl)
  const changeView = (change: Partial<ViewSettings>): void => {
    const next = { ...view, ...change }
    setView(next)
    writeViewToUrl(next)
  }
  return [view, changeView]
}

function readViewFromUrl(): ViewSettings {
  const query = new URLSearchParams(location.search)
  return {
    search: query.get('search') ?? defaults.search,
    group: groupings.find((group) => group === query.get('group')) ?? defaults.group,
    density: query.get('density') === 'dense' ? 'dense' : defaults.density,
    state: query.get('state') ?? defaults.state,
    sidebar: query.get('sidebar') === 'hidden' ? 'hidden' : defaults.sidebar,
  }
}

function writeViewToUrl(view: ViewSettings): void {
  const changed = Object.entries(view).filter(
    ([name, value]) => value !== defaults[name as keyof ViewSettings],
  )
  const url = new URL(document.URL)
  url.search = new URLSearchParams(changed).toString()
  history.replaceState(null, '', url)
}
