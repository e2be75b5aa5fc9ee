/** The side of the page: servers, mailboxes and recent events. */
import type { ComponentChildren, JSX } from 'preact'
import { useState } from 'preact/hooks'
import { hintState } from '../../model/hint.ts'
import { combineDeviceStates, type DeviceState } from '../../model/device-state.ts'
import type { MailboxCounts } from '../../model/mailbox.ts'
import { pathOf } from '../client/path.ts'
import type { Member, StreamedEvent } from '../schemas.ts'
import { Name } from './lamps.tsx'
import { ask, isHere, type Live } from './live.ts'
import type { Findable, Search } from './search.ts'
import { ServerMap } from './server-map.tsx'
import { clockTime, expiryNote, messagesOf, shortTime, span, wordOf, words } from './words.ts'

/** A long list grows by so many lines. */
const listStep = 50

interface ServersProps {
  readonly members: readonly Member[]
  /** Shows the lamps of a server. */
  readonly onChoose: (name: string) => void
  readonly onForget: (member: Member) => void
}

export function Servers({ members, onChoose, onForget }: ServersProps): JSX.Element {
  const stateOf = ({ status, connected, roundTripMs }: Member): string => {
    if (status !== 'alive') return status === 'self' ? 'this server' : status
    if (!connected) return 'through others'
    return roundTripMs === null ? 'connected' : span(roundTripMs)
  }
  return (
    <section class="card" id="servers">
      <h2>
        Servers <small>{`${members.filter(isHere).length} of ${members.length} alive`}</small>
      </h2>
      <ServerMap members={members} />
      <ul>
        {members.map((member) => (
          <li
            key={member.peer}
            data-status={member.status}
            title={[member.entity, ...member.addresses].join('\n')}
          >
            <b>
              <button
                type="button"
                class="link"
                title="Show its lamps"
                onClick={() => onChoose(member.name)}
              >
                <Name>{member.name}</Name>
              </button>
            </b>{' '}
            <span>{stateOf(member)}</span>
            <small>
              {member.entries.toLocaleString()} states ·{' '}
              {isHere(member)
                ? `${member.status === 'self' ? 'up' : member.status} for ${span(member.statusForMs)}`
                : `last heard at ${shortTime(Date.now() - member.heardAgoMs)}`}
              {isHere(member) &&
                member.status !== 'self' &&
                ` · ${member.distance}, may be silent for ${span(member.silenceMaxMs ?? 0)}`}
              {member.standby === true && ' · standby'}
              {isHere(member) && member.asterisk !== null && (
                <span data-tone={member.asterisk === 'silent' ? 'bad' : undefined}>
                  {' '}
                  · Asterisk {member.asterisk === 'silent' ? 'does not answer' : 'answers'}
                </span>
              )}
              {member.status !== 'self' && /^https?:/i.test(member.page ?? '') && (
                <>
                  {' · '}
                  <a href={member.page!} aria-label={`Page of ${member.name}`}>
                    Page
                  </a>
                </>
              )}
              {!isHere(member) && (
                <>
                  {' · '}
                  <button
                    type="button"
                    class="link"
                    aria-label={`Forget ${member.name}`}
                    onClick={() => onForget(member)}
                  >
                    Forget
                  </button>
                </>
              )}
            </small>
          </li>
        ))}
      </ul>
    </section>
  )
}

export function SetState({ tell }: { readonly tell: (sentence: string) => void }): JSX.Element {
  const [name, setName] = useState('')
  const [state, setState] = useState<DeviceState>('INUSE')
  // People also type or paste the whole name.
  const device = `Custom:${name.trim().replace(/^custom:/i, '')}`
  const send = async (method: string, query: string, done: string): Promise<void> => {
    try {
      await ask(`/deviceStates/${pathOf(device)}${query}`, method)
      tell(done)
    } catch (error) {
      tell(`That failed: ${(error as Error).message}`)
    }
  }
  const submit = (event: SubmitEvent): void => {
    event.preventDefault()
    if (event.submitter?.id === 'unset')
      void send('DELETE', '', `This server no longer reports ${device}`)
    else
      void send('PUT', `?deviceState=${state}`, `This server reports ${device}: ${wordOf(state)}`)
  }
  return (
    <section class="card">
      <h2>Set a state</h2>
      <form id="set" onSubmit={submit}>
        <label class="prefixed">
          <span aria-hidden="true">Custom:</span>
          <input
            aria-label="Device"
            value={name}
            required
            placeholder="night"
            autocomplete="off"
            spellcheck={false}
            onInput={({ currentTarget }) => setName(currentTarget.value)}
          />
        </label>
        <select
          aria-label="State"
          value={state}
          onChange={({ currentTarget }) => setState(currentTarget.value as DeviceState)}
        >
          {Object.entries(words).map(([value, word]) => (
            <option key={value} value={value}>
              {word}
            </option>
          ))}
        </select>
        <button class="main">Set</button>
        <button id="unset">Withdraw</button>
      </form>
    </section>
  )
}

interface ListProps<Item> {
  readonly label: string
  readonly items: readonly Item[]
  readonly children: (item: Item) => JSX.Element
  /** What an empty list says. */
  readonly nothing: ComponentChildren
}

/** The first lines of a list, and how many more there are. */
function List<Item>({ label, items, children, nothing }: ListProps<Item>): JSX.Element {
  const [max, setMax] = useState(listStep)
  return (
    <ul tabIndex={0} aria-label={label}>
      {items.slice(0, max).map((item) => children(item))}
      {items.length > max && (
        <li class="more">
          <span>{`${max.toLocaleString()} of ${items.length.toLocaleString()}`}</span>
          <button type="button" onClick={() => setMax(max + listStep)}>
            Show more
          </button>
        </li>
      )}
      {items.length === 0 && <li>{nothing}</li>}
    </ul>
  )
}

interface SearchedProps {
  readonly live: Live
  readonly search: Search
}

export function Feed({ live, search }: SearchedProps): JSX.Element {
  const [paused, setPaused] = useState<readonly StreamedEvent[]>()
  const events = (paused ?? live.feed).filter((event) => search(partsOf(event)))
  return (
    <section class="card" id="feed">
      <h2>
        Live feed
        <button
          type="button"
          aria-pressed={paused !== undefined}
          onClick={() => setPaused(paused === undefined ? live.feed : undefined)}
        >
          Pause
        </button>
      </h2>
      <List
        label="Live feed"
        items={events}
        nothing={live.feed.length === 0 ? 'Nothing has changed yet.' : 'No event matches.'}
      >
        {(event) => (
          <li key={keyOf(event)}>
            <time>{clockTime(event.timestamp)}</time> {sentenceOf(event)}
          </li>
        )}
      </List>
    </section>
  )
}

/** Each event keeps its line, so a new one costs one line. */
const keys = new WeakMap<StreamedEvent, number>()
let lastKey = 0
function keyOf(event: StreamedEvent): number {
  if (!keys.has(event)) keys.set(event, (lastKey += 1))
  return keys.get(event)!
}

function partsOf(event: StreamedEvent): Findable {
  if (event.type === 'alarm') return { names: [event.sentence] }
  if (event.type === 'member') return { names: [event.name] }
  return event.type === 'change'
    ? { names: [event.key], server: event.byName, state: event.after }
    : { names: [event.key], server: event.entityName, state: event.value }
}

function valueText(channel: string, value: unknown): string {
  if (channel === 'shared_db') return (value as string | null) ?? 'Deleted'
  return typeof value === 'object' && value !== null
    ? messagesOf(value as MailboxCounts)
    : wordOf(value)
}

function sentenceOf(event: StreamedEvent): JSX.Element {
  if (event.type === 'alarm')
    return (
      <span>{event.phase === 'over' ? `This is over: ${event.sentence}` : event.sentence}</span>
    )
  if (event.type === 'member')
    return (
      <span>
        <b>
          <Name>{event.name}</Name>
        </b>{' '}
        {event.to === 'left' ? 'has left' : `is ${event.to}`}
      </span>
    )
  const { names, server, state } = partsOf(event)
  return (
    <span>
      <b>
        <Name>{names[0]!}</Name>
      </b>{' '}
      <Name>{valueText(event.channel, state)}</Name>{' '}
      <small>
        <Name>{server!}</Name>
      </small>
    </span>
  )
}

export function Hints({
  live,
  search,
  onChoose,
}: SearchedProps & { readonly onChoose: (device: string) => void }): JSX.Element {
  const all = live.hints.map(({ extension, devices }) => {
    const names = devices.map(({ name }) => name)
    const states = names.map((name) => live.devices.get(name)?.value as DeviceState | undefined)
    return { extension, names, states }
  })
  const found = all.filter(({ extension, names, states }) =>
    search({
      names: [extension, ...names],
      state: combineDeviceStates(states.filter((state) => state !== undefined)),
    }),
  )
  return (
    <section class="card" id="hints">
      <h2>
        Hints <small>{countOf(found, all)}</small>
      </h2>
      <List
        label="Hints"
        items={found}
        nothing={
          all.length === 0
            ? 'Add hints to lampfield.conf in the section [hints].'
            : 'No hint matches.'
        }
      >
        {({ extension, names, states }) => (
          <li key={extension}>
            <b>
              <Name>{extension}</Name>
            </b>{' '}
            <span>{hintState(states).text}</span>
            <small>
              {names.map((name) => (
                <button type="button" class="link" key={name} onClick={() => onChoose(name)}>
                  <Name>{name}</Name>
                </button>
              ))}
            </small>
          </li>
        )}
      </List>
    </section>
  )
}

export function Mailboxes({ live, search }: SearchedProps): JSX.Element {
  const all = live.sortedMailboxes.map((name) => {
    const { value, by } = live.states['mwi']!.get(name)!
    return { name, counts: value as MailboxCounts, server: live.nameOf(by) }
  })
  const found = all.filter(({ name, server }) => search({ names: [name], server }))
  const waiting = found.filter(({ counts }) => counts.newMessages > 0)
  const others = found.filter(({ counts }) => counts.newMessages === 0)
  return (
    <section class="card" id="mailboxes">
      <h2>
        Mailboxes{' '}
        <small>{`${waiting.length.toLocaleString()} of ${countOf(found, all)} with new messages`}</small>
      </h2>
      <List
        label="Mailboxes"
        items={[...waiting, ...others]}
        nothing={all.length === 0 ? 'No server reports a mailbox.' : 'No mailbox matches.'}
      >
        {({ name, counts, server }) => (
          <li key={name}>
            <b>
              <Name>{name}</Name>
            </b>{' '}
            <span>{messagesOf(counts)}</span>{' '}
            <small>
              <Name>{server}</Name>
            </small>
          </li>
        )}
      </List>
    </section>
  )
}

/** The texts of `lampfield db`. A cluster without any has no such card. */
export function Values({ live, search }: SearchedProps): JSX.Element | null {
  const all = live.sortedValues.map((key) => {
    const { value, by } = live.states['shared_db']!.get(key)!
    return { key, text: value as string, server: live.nameOf(by) }
  })
  if (all.length === 0) return null
  const found = all.filter(({ key, text, server }) => search({ names: [key, text], server }))
  return (
    <section class="card" id="values">
      <h2>
        Values <small>{countOf(found, all)}</small>
      </h2>
      <List label="Values" items={found} nothing="No value matches.">
        {({ key, text, server }) => (
          <li key={key}>
            <b>
              <Name>{key}</Name>
            </b>{' '}
            <span>
              <Name>{text}</Name>
            </span>{' '}
            <small>
              <Name>{server}</Name>
              {expiryNote(live.expiries.get(key))}
            </small>
          </li>
        )}
      </List>
    </section>
  )
}

/** How many lines a search has found. */
const countOf = (found: readonly unknown[], all: readonly unknown[]): string =>
  found.length === all.length
    ? all.length.toLocaleString()
    : `${found.length.toLocaleString()} found`
