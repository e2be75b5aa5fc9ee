/**
 * Generates a SIP password for the node during `lampfield asterisk setup`, in two cases:
 *
 * - Asterisk is too old to identify the node by its port, so any local program could pose as the node.
 * - The servers share call forwarding. A program that takes the port of a stopped node could otherwise
 *   redirect calls.
 */
import { randomBytes } from 'node:crypto'
import { dirname, join } from 'node:path'
import type { Credentials } from '../../../../pbx/bridge/settings.ts'
import type { Draft } from '../../files/draft.ts'
import { findNodeOwner } from '../../files/node-owner.ts'
import type { NodeConf } from '../inspect/node-conf.ts'
import type { ConfigEditor } from './config-editor.ts'
import type { NodeSetting } from './node-settings.ts'

export interface PasswordPlan {
  /** The SIP credentials with which the node will authenticate to Asterisk after the setup. */
  readonly credentials: Credentials | undefined
  readonly nodeSettings: readonly NodeSetting[]
}

const passwordFileOf = (nodeConf: NodeConf): string =>
  join(dirname(nodeConf.file), 'asterisk.password')

export function planPassword({ draft, pbx }: ConfigEditor, nodeConf: NodeConf): PasswordPlan {
  const { name, credentials } = nodeConf.settings
  const file = passwordFileOf(nodeConf)
  const nodeSettings = [['password_file', file]] as const
  if (nodeConf.isGenerated('password_file')) return { credentials, nodeSettings }

  const isNeeded = nodeConf.sharesCallForwarding || !pbx.running.canMatchPort
  if (!isNeeded || credentials !== undefined) return { credentials, nodeSettings: [] }

  const password = randomBytes(18).toString('hex')
  const reason = `a password, so that only the node can set ${nodeConf.sharesCallForwarding ? 'call forwarding' : 'states'}`
  const { uid, gid } = findNodeOwner(nodeConf.dataDirectory)
  draft.write(file, `${password}\n`, reason, { secretPermissions: { uid, gid, mode: 0o600 } })
  return { credentials: { username: name, password }, nodeSettings }
}

export function planPasswordRemoval(draft: Draft, nodeConf: NodeConf): void {
  if (nodeConf.isGenerated('password_file')) {
    draft.write(passwordFileOf(nodeConf), undefined, 'remove the file')
  }
}
