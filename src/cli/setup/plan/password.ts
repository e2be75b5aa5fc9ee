/** Plans a SIP password, so that no other program can redirect calls through the node's dialplan. */
import { randomBytes } from 'node:crypto'
import { statSync } from 'node:fs'
import { dirname, join } from 'node:path'
import type { Credentials } from '../../../asterisk/settings.ts'
import type { Draft } from '../../files/draft.ts'
import type { NodeConf } from '../inspect/node-conf.ts'
import type { NodeSetting } from './node-settings.ts'

export interface PasswordPlan {
  /** Those of the node afterwards. */
  readonly credentials: Credentials | undefined
  readonly nodeSettings: readonly NodeSetting[]
}

const passwordFileOf = (node: NodeConf): string => join(dirname(node.file), 'asterisk.password')

export function planPassword(draft: Draft, node: NodeConf): PasswordPlan {
  const { name, credentials } = node.settings
  const file = passwordFileOf(node)
  const nodeSettings = [['password_file', file]] as const
  if (node.isGenerated('password_file')) return { credentials, nodeSettings }

  const isNeeded = node.sharesCallTargets && credentials === undefined
  if (!isNeeded || node.keyFile === undefined) return { credentials, nodeSettings: [] }

  const password = randomBytes(18).toString('hex')
  const reason = 'a password, so that only the node can set call forwarding'
  // The node can read its cluster key, and other users cannot.
  draft.write(file, `${password}\n`, reason, { secret: statSync(node.keyFile) })
  return { credentials: { username: name, password }, nodeSettings }
}

export function planPasswordRemoval(draft: Draft, node: NodeConf): void {
  if (node.isGenerated('password_file')) {
    draft.write(passwordFileOf(node), undefined, 'remove the file')
  }
}
