/**
 * The map of the cluster: the live servers on an ellipse with their connections, and the dead ones
 * behind a line.
 */
import type { JSX } from 'preact'
import { mapServersMax } from '../../inspection/connections.ts'
import type { Member } from '../../schemas.ts'
import { isHere } from '../live.ts'

interface Place {
  readonly member: Member
  readonly x: number
  readonly y: number
  /** The name stands on the side that no connection crosses. */
  readonly isNameAbove: boolean
}

export function ServerMap({
  members,
}: {
  readonly members: readonly Member[]
}): JSX.Element | null {
  const live = members.filter(isHere)
  const dead = members.filter(({ status }) => status === 'dead')
  if (
    live.length + dead.length < 2 ||
    live.length > mapServersMax ||
    dead.length >= mapServersMax
  ) {
    return null
  }
  const height = Math.max(live.length > 2 ? 70 + 16 * live.length : 56, 46 * dead.length + 10)
  const centre = dead.length > 0 ? 120 : 170
  const places = live.map((member, index): Place => {
    const angle = (2 * Math.PI * index) / live.length
    const x = centre - (centre - 44) * Math.cos(angle)
    const y = height / 2 - (height / 2 - 26) * Math.sin(angle)
    return { member, x, y, isNameAbove: y < height / 2 - 1 }
  })
  const lines = places.flatMap((from, index) =>
    places
      .slice(index + 1)
      .filter((to) => from.member.connections?.includes(to.member.peer))
      .map((to) => (
        <line key={from.member.peer + to.member.peer} x1={from.x} y1={from.y} x2={to.x} y2={to.y} />
      )),
  )
  const behind = dead.map((member, index): Place => ({
    member,
    x: 296,
    y: ((index + 0.5) * height) / dead.length,
    isNameAbove: false,
  }))
  const label = `${live.length} servers alive, ${dead.length} dead, ${lines.length} ${lines.length === 1 ? 'connection' : 'connections'}`
  return (
    <svg class="map" viewBox={`0 0 340 ${height}`} role="img" aria-label={label}>
      {lines}
      {dead.length > 0 && <line class="partition" x1="245" y1="0" x2="245" y2={height} />}
      {[...places, ...behind].map(({ member, x, y, isNameAbove }) => (
        <g key={member.peer} data-status={member.status}>
          <circle cx={x} cy={y} r="8" />
          <text x={x} y={y + (isNameAbove ? -14 : 22)}>
            {member.name.slice(0, 16)}
          </text>
        </g>
      ))}
    </svg>
  )
}
