/**
 * Draws the map of a small cluster in the web UI's "Servers" card: live servers on an ellipse with
 * lines for their connections, and dead servers behind a divider.
 */
import type { JSX } from 'preact'
import { maxServersOnMap } from '../../api/inspection/connections.ts'
import type { Member } from '../../api/schemas.ts'
import { isLiveMember, type Servers } from '../data/absent-servers.ts'
import { abbreviateName } from '../format.ts'

interface MapPoint {
  readonly member: Pick<Member, 'name' | 'peer' | 'status' | 'connections'>
  readonly x: number
  readonly y: number
  /**
   * Whether the server's name is drawn above its dot rather than below. The dots lie on an ellipse,
   * and the names go outside it, so that no connection line crosses a name.
   */
  readonly isNameAbove: boolean
}

export function ServerMap({ servers }: { readonly servers: Servers }): JSX.Element | null {
  const liveMembers = servers.members.filter(isLiveMember)
  const deadMembers = [
    ...servers.members,
    ...servers.unlisted.map((server) => ({ ...server, peer: server.entity, connections: [] })),
  ].filter(({ status }) => status === 'dead')
  if (
    liveMembers.length + deadMembers.length < 2 ||
    liveMembers.length > maxServersOnMap ||
    deadMembers.length >= maxServersOnMap
  ) {
    return null
  }
  const height = Math.max(
    liveMembers.length > 2 ? 70 + 16 * liveMembers.length : 56,
    46 * deadMembers.length + 10,
  )
  const centreX = deadMembers.length > 0 ? 120 : 170
  const livePoints = liveMembers.map((member, index): MapPoint => {
    const angle = (2 * Math.PI * index) / liveMembers.length
    const x = centreX - (centreX - 44) * Math.cos(angle)
    const y = height / 2 - (height / 2 - 26) * Math.sin(angle)
    return { member, x, y, isNameAbove: y < height / 2 - 1 }
  })
  const connectionLines = livePoints.flatMap((from, index) =>
    livePoints
      .slice(index + 1)
      .filter((to) => from.member.connections.includes(to.member.peer))
      .map((to) => (
        <line key={from.member.peer + to.member.peer} x1={from.x} y1={from.y} x2={to.x} y2={to.y} />
      )),
  )
  const deadPoints = deadMembers.map((member, index): MapPoint => ({
    member,
    x: 296,
    y: ((index + 0.5) * height) / deadMembers.length,
    isNameAbove: false,
  }))
  const names = [...liveMembers, ...deadMembers].map(({ name }) => name)
  const label = `${liveMembers.length} servers alive, ${deadMembers.length} dead, ${connectionLines.length} ${connectionLines.length === 1 ? 'connection' : 'connections'}`
  return (
    <svg class="map" viewBox={`0 0 340 ${height}`} role="img" aria-label={label}>
      {connectionLines}
      {deadMembers.length > 0 && <line class="partition" x1="245" y1="0" x2="245" y2={height} />}
      {[...livePoints, ...deadPoints].map(({ member, x, y, isNameAbove }) => (
        <g key={member.peer} data-status={member.status}>
          <title>{member.name}</title>
          <circle cx={x} cy={y} r="8" />
          <text x={x} y={y + (isNameAbove ? -14 : 22)}>
            {abbreviateName(member.name, names)}
          </text>
        </g>
      ))}
    </svg>
  )
}
