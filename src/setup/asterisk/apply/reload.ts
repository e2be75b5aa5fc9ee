/**
 * Makes Asterisk reload the files that a setup plan changed. Only the modules that the setup
 * configures are reloaded, because other files may contain edits that are not meant to take effect
 * yet.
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
 * Reloads the PJSIP modules. During the reload, an empty placeholder stands in for each deleted
 * configuration file. Asterisk retains the endpoints and other objects of a missing file, whereas
 * an empty file makes Asterisk drop them.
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
