/**
 * Makes Asterisk read the files of a plan. It reloads only what the setup writes to, since other
 * files can have changes that are not meant to take effect yet.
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

/** Asterisk retains the objects of a deleted file, but not those of an empty one. */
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

/** Asterisk does one reload at a time, and refuses a second one. */
async function reloadModule(module: string): Promise<void> {
  await pollUntil(async () => {
    const output = await runAsteriskCommand(`module reload ${module}`)
    return !output.includes('in progress')
  }, consoleTimeoutMs)
}
