/**
 * The web UI's "Servers" card, which shows the status of each server and a map of their
 * connections.
 */
import type { JSX } from 'preact'
import type { Member } from '../../api/schemas.ts'
import {
  isLiveMember,
  type ServerRef,
  type Servers,
  type UnlistedServer,
} from '../data/absent-servers.ts'
import { IsolatedText } from '../marks.tsx'
import { formatCount, formatShortTime, formatDuration, formatStatus } from '../format.ts'
import { ServerMap } from './server-map.tsx'

interface ServerActions {
  readonly canWrite: boolean
  /** Called when the user clicks a server's name, to search for that name and so show its lamps. */
  readonly onChoose: (name: string) => void
  readonly onForget: (server: ServerRef) => void
}

export function ServersCard({
  servers,
  ...actions
}: ServerActions & { readonly servers: Servers }): JSX.Element {
  const { members, unlisted, polledAt } = servers
  const total = members.length + unlisted.length
  return (
    <section class="card" id="servers">
      <h2>
        Servers{' '}
        {total > 0 && <small>{`${members.filter(isLiveMember).length} of ${total} alive`}</small>}
      </h2>
      <ServerMap servers={servers} />
      <ul tabIndex={0} aria-label="Servers">
        {members.map((member) => (
          <ServerItem key={member.peer} member={member} polledAt={polledAt} {...actions} />
        ))}
        {unlisted.map((server) => (
          <UnlistedServerItem key={server.entity + server.name} server={server} {...actions} />
        ))}
      </ul>
    </section>
  )
}

const UnlistedServerItem = ({
  server,
  canWrite,
  onForget,
}: ServerActions & { readonly server: UnlistedServer }): JSX.Element => (
  <li data-status={server.status} title={server.entity}>
    <b>
      <IsolatedText>{server.name}</IsolatedText>
    </b>{' '}
    <span>{server.status === 'dead' ? 'missing' : 'left'}</span>
    <small>
      {server.status === 'dead' ? 'not seen since this node started' : 'its node was stopped'}
      {canWrite && <ForgetButton server={server} onForget={onForget} />}
    </small>
  </li>
)

const ForgetButton = ({
  server,
  onForget,
}: Pick<ServerActions, 'onForget'> & { readonly server: ServerRef }): JSX.Element => (
  <>
    {' · '}
    <button
      type="button"
      class="link"
      aria-label={`Forget ${server.name}`}
      onClick={() => onForget(server)}
    >
      Forget
    </button>
  </>
)

function ServerItem({
  member,
  polledAt,
  canWrite,
  onChoose,
  onForget,
}: ServerActions & { readonly member: Member; readonly polledAt: number }): JSX.Element {
  const { name, status, asterisk, page } = member
  const hasWebUi = status !== 'self' && page !== null && /^https?:/i.test(page)
  return (
    <li data-status={status} title={[member.entity, ...member.addresses].join('\n')}>
      <b>
        <button type="button" class="link" title="Show its lamps" onClick={() => onChoose(name)}>
          <IsolatedText>{name}</IsolatedText>
        </button>
      </b>{' '}
      <span>{formatMemberStatus(member)}</span>
      <small>
        {formatMemberDetails(member, polledAt).join(' · ')}
        {isLiveMember(member) && asterisk !== null && (
          <span data-tone={asterisk === 'silent' ? 'bad' : undefined}>
            {` · Asterisk ${asterisk === 'silent' ? 'does not answer' : 'answers'}`}
          </span>
        )}
        {hasWebUi && (
          <>
            {' · '}
            <a href={page} aria-label={`Web UI of ${name}`}>
              Web UI
            </a>
          </>
        )}
        {canWrite && !isLiveMember(member) && <ForgetButton server={member} onForget={onForget} />}
      </small>
    </li>
  )
}

function formatMemberStatus({ status, reason, connected, roundTripMs }: Member): string {
  if (status === 'self') return 'this server'
  if (status !== 'alive') return formatStatus(status, reason)
  if (!connected) return 'relayed'
  return roundTripMs === null ? 'connected' : formatDuration(roundTripMs)
}

function formatMemberDetails(member: Member, polledAt: number): string[] {
  const { status, statusForMs, distance, silenceMaxMs } = member
  const details = [formatCount(member.entries, 'state')]

  if (!isLiveMember(member)) {
    details.push(`last seen at ${formatShortTime(polledAt - member.heardAgoMs)}`)
  } else if (status === 'self') details.push(`up for ${formatDuration(statusForMs)}`)
  else {
    details.push(`${status} for ${formatDuration(statusForMs)}`)
    details.push(`${distance === 'far' ? 'WAN' : 'LAN'}, timeout ${formatDuration(silenceMaxMs)}`)
  }

  if (member.standby) details.push('standby')
  return details
}
