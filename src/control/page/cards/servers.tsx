/** The card of the servers: their map, and the status of each. */
import type { JSX } from 'preact'
import type { Member } from '../../schemas.ts'
import { isHere } from '../live.ts'
import { Name } from '../marks.tsx'
import { counted, shortTime, span, statusText } from '../words.ts'
import { ServerMap } from './server-map.tsx'

interface Actions {
  readonly canWrite: boolean
  /** Shows the lamps of a server. */
  readonly onChoose: (name: string) => void
  readonly onForget: (member: Member) => void
}

export function Servers({
  members,
  ...actions
}: Actions & { readonly members: readonly Member[] }): JSX.Element {
  return (
    <section class="card" id="servers">
      <h2>
        Servers <small>{`${members.filter(isHere).length} of ${members.length} alive`}</small>
      </h2>
      <ServerMap members={members} />
      <ul tabIndex={0} aria-label="Servers">
        {members.map((member) => (
          <Server key={member.peer} member={member} {...actions} />
        ))}
      </ul>
    </section>
  )
}

function Server({
  member,
  canWrite,
  onChoose,
  onForget,
}: Actions & { readonly member: Member }): JSX.Element {
  const { name, status, asterisk, page } = member
  const hasPage = status !== 'self' && page !== null && /^https?:/i.test(page)
  return (
    <li data-status={status} title={[member.entity, ...member.addresses].join('\n')}>
      <b>
        <button type="button" class="link" title="Show its lamps" onClick={() => onChoose(name)}>
          <Name>{name}</Name>
        </button>
      </b>{' '}
      <span>{stateOf(member)}</span>
      <small>
        {detailsOf(member).join(' · ')}
        {isHere(member) && asterisk !== null && (
          <span data-tone={asterisk === 'silent' ? 'bad' : undefined}>
            {` · Asterisk ${asterisk === 'silent' ? 'does not answer' : 'answers'}`}
          </span>
        )}
        {hasPage && (
          <>
            {' · '}
            <a href={page} aria-label={`Page of ${name}`}>
              Page
            </a>
          </>
        )}
        {canWrite && !isHere(member) && (
          <>
            {' · '}
            <button
              type="button"
              class="link"
              aria-label={`Forget ${name}`}
              onClick={() => onForget(member)}
            >
              Forget
            </button>
          </>
        )}
      </small>
    </li>
  )
}

function stateOf({ status, reason, connected, roundTripMs }: Member): string {
  if (status === 'self') return 'this server'
  if (status !== 'alive') return statusText(status, reason)
  if (!connected) return 'relayed'
  return roundTripMs === null ? 'connected' : span(roundTripMs)
}

function detailsOf(member: Member): string[] {
  const { status, statusForMs, distance, silenceMaxMs = 0 } = member
  const details = [counted(member.entries, 'state')]

  if (!isHere(member)) details.push(`last heard at ${shortTime(Date.now() - member.heardAgoMs)}`)
  else if (status === 'self') details.push(`up for ${span(statusForMs)}`)
  else {
    details.push(`${status} for ${span(statusForMs)}`)
    details.push(`${distance === 'far' ? 'WAN' : 'LAN'}, timeout ${span(silenceMaxMs)}`)
  }

  if (member.standby === true) details.push('standby')
  return details
}
