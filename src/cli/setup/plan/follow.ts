/**
 * What the setup adds for the setting `follow`: a password between node and Asterisk, and on plain
 * Asterisk the dialplan.
 */
import { randomBytes } from 'node:crypto'
import { statSync } from 'node:fs'
import { dirname, join } from 'node:path'
import type { AsteriskSettings } from '../../../asterisk/settings.ts'
import { astDbDialplan } from '../../../asterisk/astdb/dialplan.ts'
import { dialplanFeatures } from '../../../asterisk/astdb/keys.ts'
import { featuresNamed } from '../../../model/user-features.ts'
import { ownHeader } from '../marks.ts'
import type { NodeConf } from '../inspect/node-conf.ts'
import type { Site } from './config-editor.ts'

const passwordFileOf = (node: NodeConf): string => join(dirname(node.file), 'asterisk.password')

/**
 * Returns the settings of the node afterwards, and their lines for [asterisk] of lampfield.conf.
 */
export function planPassword(
  site: Site,
  node: NodeConf,
): readonly [AsteriskSettings, (readonly [key: string, value: string])[]] {
  const { settings, keyFile } = node
  const line = ['password_file', passwordFileOf(node)] as const
  if (node.isWritten('password_file')) return [settings, [line]]
  if (!featuresNamed(settings.follow).some(({ hasTarget }) => hasTarget)) return [settings, []]
  if (keyFile === undefined) {
    site.obstacles.push(
      `${node.chosenAt('follow')}: a forwarding sends calls to any number, so it needs a cluster key: run "lampfield invite".`,
    )
  }
  if (keyFile === undefined || settings.credentials !== undefined) return [settings, []]
  const password = randomBytes(18).toString('hex')
  // The node can read its cluster key, and other users cannot.
  site.draft.write(
    passwordFileOf(node),
    `${password}\n`,
    'a password, so that only the node can set a forwarding',
    {
      secret: statSync(keyFile),
    },
  )
  return [{ ...settings, credentials: { username: settings.name, password } }, [line]]
}

export function planPasswordRemoval(site: Site, node: NodeConf): void {
  if (node.isWritten('password_file')) {
    site.draft.write(passwordFileOf(node), undefined, 'remove the file')
  }
}

/** The dialplan for FreePBX has this context in any case. */
export function planSwitches(site: Site, settings: AsteriskSettings): void {
  if (dialplanFeatures(settings).length === 0) return site.removePart('extensions.conf')
  site.writePart(
    'extensions.conf',
    ownHeader + astDbDialplan(settings),
    'do not disturb and forwarding across servers',
  )
}
