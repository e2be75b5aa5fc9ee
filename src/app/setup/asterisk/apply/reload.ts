/**
 * Makes Asterisk reload its configuration after `lampfield asterisk setup` has changed or restored
 * files. Only PJSIP and, where needed, the ACLs and the dialplan are reloaded, because the files of
 * other modules may contain edits that are not meant to take effect yet.
 */
import { existsSync } from 'node:fs'
import { Draft } from '../../files/draft.ts'
import type { SetupPlan } from '../plan/plan.ts'
import { consoleTimeoutMs, runAsteriskCommand } from '../../subprocess.ts'
import { pollUntil } from '../../wait.ts'

const pjsipModules = [
  'res_pjsip.so',
  'res_pjsip_outbound_publish.so',
  'res_pjsip_publish_asterisk.so',
]

export async function reloadAsterisk({ pbx, draft }: SetupPlan): Promise<void> {
  const changedFiles = draft.changes.map(({ file }) => file)

  const aclFiles = pbx.readConf('acl.conf').files
  if (aclFiles.some((file) => changedFiles.includes(file))) await reloadModule('acl')

  const dialplanFile = pbx.generatedPathOf('extensions.conf')
  if (existsSync(dialplanFile) || changedFiles.includes(dialplanFile)) {
    await runAsteriskCommand('dialplan reload')
  }

  await reloadPjsip(
    changedFiles.filter((file) => pbx.isInConfigDirectory(file) && !existsSync(file)),
  )
}

/**
 * Reloads the PJSIP modules. If a configuration file is missing, Asterisk retains the endpoints and
 * other objects that came from it, whereas an empty file makes Asterisk drop them. Each deleted
 * file is therefore replaced with an empty one while the modules reload.
 */
async function reloadPjsip(deletedFiles: readonly string[]): Promise<void> {
  const placeholders = new Draft()
  for (const file of deletedFiles) placeholders.write(file, '', 'for the reload')

  try {
    placeholders.apply()
    for (const module of pjsipModules) await reloadModule(module)
  } finally {
    placeholders.restore()
  }
}

/**
 * Reloads one Asterisk module, retrying while another reload is in progress, because Asterisk
 * rejects concurrent reloads.
 */
async function reloadModule(module: string): Promise<void> {
  await pollUntil(async () => {
    const output = await runAsteriskCommand(`module reload ${module}`)
    return !output.includes('in progress')
  }, consoleTimeoutMs)
}
