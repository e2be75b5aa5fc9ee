/**
 * Plans the `mailbox_storage` setting that `lampfield asterisk setup` writes to lampfield.conf. The
 * setting says whether the servers share their voicemail storage, which the node cannot detect by
 * itself. It matters when Asterisk polls its mailboxes (`pollmailboxes`).
 */
import type { AsteriskSettings } from '../../../../pbx/bridge/settings.ts'
import type { NodeConf } from '../inspect/node-conf.ts'
import type { ConfigEditor } from './config-editor.ts'
import type { NodeSetting } from './node-settings.ts'

export interface VoicemailPlan {
  readonly isStorageUnknown: boolean
  readonly nodeSettings: readonly NodeSetting[]
}

export function planVoicemail(
  { pbx, findings }: ConfigEditor,
  nodeConf: NodeConf,
  settings: AsteriskSettings,
): VoicemailPlan {
  const isGenerated = nodeConf.isGenerated('mailbox_storage')
  if (!pbx.pollsMailboxes && !isGenerated) return { isStorageUnknown: false, nodeSettings: [] }

  const storage = settings.mailboxStorage === 'shared' ? 'shared' : 'separate'
  // A spare receives copies, so it has storage of its own.
  const isStorageUnknown =
    !isGenerated &&
    settings.copyOf === undefined &&
    nodeConf.manualSourceOf('mailbox_storage') === undefined
  if (isStorageUnknown && storage === 'separate') {
    findings.notes.push(
      'Asterisk polls its mailboxes. If all servers read the same voicemail storage, change ' +
        `mailbox_storage to shared in ${nodeConf.file}, and restart the node.`,
    )
  }

  const { majorVersion } = pbx.running
  const mayFlicker = majorVersion === undefined || majorVersion >= 17
  if (pbx.pollsMailboxes && storage === 'separate' && mayFlicker) {
    const settingLocation = pbx.isFreepbx
      ? 'Settings > Voicemail Admin'
      : pbx.pathOf('voicemail.conf')
    findings.notes.push(
      'On Asterisk 17 and later, the MWI lamp of a mailbox that exists on two servers flickers at each ' +
        `poll. Unless another program changes the spool, set pollmailboxes to no in ${settingLocation}.`,
    )
  }
  return { isStorageUnknown, nodeSettings: [['mailbox_storage', storage]] }
}
