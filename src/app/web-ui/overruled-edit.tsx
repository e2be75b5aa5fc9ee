/**
 * The banner that tells a user that a write on another server has replaced her edit of a shared
 * value. A node cannot refuse such an edit, because the other write may reach it much later.
 */
import type { JSX } from 'preact'
import { useQuery } from './data/api.ts'
import { describeContent } from './format.ts'
import type { LiveCluster } from './data/live-cluster.ts'
import { DismissibleBanner } from './notices.tsx'
import { isSameContent, type KeyContent } from './data/value-edits.ts'

interface OverruledEditProps {
  readonly edit: KeyContent
  readonly live: LiveCluster
  readonly onDismiss: () => void
}

export function OverruledEdit({ edit, live, onDismiss }: OverruledEditProps): JSX.Element | null {
  const { key } = edit
  const { states, node, connection } = live
  const { data } = useQuery(
    'explain',
    { key, query: { channel: 'shared_db' } },
    {
      resetKey: JSON.stringify(edit),
      refreshOn: [
        states.stateOf('shared_db').get(key)?.value,
        states.expiries.get(key),
        connection,
      ],
    },
  )
  if (data?.setBy === undefined || data.setBy === node?.entity) return null

  const current = {
    key,
    value: (data.value ?? undefined) as string | undefined,
    expiresAt: data.expiresAt,
  }
  if (isSameContent(current, edit)) return null

  const change = edit.value === undefined ? 'deleted it' : `saved "${edit.value}"`
  return (
    <DismissibleBanner
      title="Your change was replaced"
      message={`${key} was changed on ${live.nameOf(data.setBy)}, after you ${change}. ${describeContent(current)}`}
      onDismiss={onDismiss}
    />
  )
}
