/**
 * The part of `lampfield asterisk setup` that deals with the Asterisk modules needed to exchange
 * states. It finds the modules that must be loaded now, and plans the edits to modules.conf that
 * load them at Asterisk's next start.
 */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import type { AsteriskSettings } from '../../../../pbx/bridge/settings.ts'
import {
  isTrue,
  formatLocation,
  findSettingValue,
  findVariable,
  variablesIn,
  type Section,
  type Variable,
} from '../inspect/asterisk-conf.ts'
import type { Pbx } from '../inspect/pbx.ts'
import type { ConfigEditor } from './config-editor.ts'

/** The Asterisk modules that the link to the node always needs, in dependency order. */
const requiredModules = [
  'res_sorcery_config.so',
  'res_sorcery_memory.so',
  'res_sorcery_astdb.so',
  'res_pjproject.so',
  'res_pjsip.so',
  'res_pjsip_endpoint_identifier_ip.so',
  'res_pjsip_pubsub.so',
  'res_pjsip_outbound_publish.so',
  'res_pjsip_publish_asterisk.so',
]

/**
 * Extra modules that are needed to share do-not-disturb and call forwarding (the `follow` setting).
 * The generated dialplan uses them to read and write AstDB.
 */
const userFeatureModules = [
  'res_pjsip_messaging.so',
  'func_cut.so',
  'func_db.so',
  'func_devstate.so',
  'func_strings.so',
]

/**
 * Plans the edits to modules.conf, and returns the required modules that Asterisk has not loaded
 * yet.
 */
export function planModules(editor: ConfigEditor, settings: AsteriskSettings): string[] {
  const { moduleDirectory, modules: loaded } = editor.pbx.running
  const modules = modulesFor(settings)
  const missing = modules.filter((module) => !loaded.has(module))

  const notInstalled = missing.filter((module) => !existsSync(join(moduleDirectory, module)))
  if (notInstalled.length > 0) {
    editor.findings.blockers.push(
      `${moduleDirectory} lacks ${notInstalled.join(', ')}: ` +
        'install them, or choose them in "make menuselect".',
    )
    return []
  }

  if (missing.includes('res_pjsip.so')) planFirstPjsipLoad(editor)
  for (const module of modules) planLoadAtStart(editor, module)
  return missing
}

function modulesFor({ credentials, follow = [] }: AsteriskSettings): string[] {
  // If the node has a SIP password, load the digest authenticator. Without that module, Asterisk
  // would accept requests without asking for the password.
  const authenticationModules =
    credentials === undefined ? [] : ['res_pjsip_authenticator_digest.so']
  return [
    ...requiredModules,
    ...authenticationModules,
    ...(follow.length > 0 ? userFeatureModules : []),
  ]
}

/**
 * Prevents side effects when the setup loads PJSIP on a server that has not used it so far. The
 * setup is blocked if loading PJSIP would activate a leftover transport, registration or wizard
 * section. PJSIP's WebSocket module is disabled if it would take phones away from chan_sip.
 */
function planFirstPjsipLoad(editor: ConfigEditor): void {
  const { pbx, findings } = editor
  const dormantSection = ['pjsip.conf', 'pjsip_wizard.conf']
    .flatMap((name) => pbx.readConf(name).sections)
    .filter(({ location }) => !pbx.isGenerated(location.file))
    .find((section) =>
      /^(transport|registration|wizard)$/.test(findVariable(section, 'type')?.value ?? ''),
    )
  if (dormantSection !== undefined) {
    findings.blockers.push(
      `Asterisk runs without res_pjsip.so, and with it the section [${dormantSection.name}] at ` +
        `${formatLocation(dormantSection.location)} would take effect: remove that section, or load the ` +
        'module yourself.',
    )
  }

  const websocketModule = 'res_pjsip_transport_websocket.so'
  const wouldLoad =
    hasAutoload(pbx) && findModuleLines(pbx, websocketModule, /^noload$/).length === 0
  if (wouldLoad && pbx.running.modules.has('chan_sip.so')) {
    const explanation = 'so that chan_sip keeps its WebSocket phones'
    editor.appendToSection(findModulesSection(pbx)!, `noload => ${websocketModule}`, explanation)
  }
}

function planLoadAtStart(editor: ConfigEditor, module: string): void {
  const { pbx, findings } = editor
  const section = findModulesSection(pbx)
  const noloads = findModuleLines(pbx, module, /^noload$/)
  const loads = findModuleLines(pbx, module, /^(load|preload|require|preload-require)$/)
  const isListed = hasAutoload(pbx) || loads.length > 0
  if (section === undefined || (isListed && noloads.length === 0)) return

  if (pbx.isFreepbx) {
    findings.blockers.push(
      `Asterisk does not load ${module}: allow it in FreePBX, in Admin > Asterisk Modules, ` +
        'and restart Asterisk.',
    )
    return
  }

  const explanation = 'because the node needs this module'
  for (const { location } of noloads) editor.commentOut(location, explanation)
  if (!isListed) editor.appendToSection(section, `load => ${module}`, explanation)
}

const findModulesSection = (pbx: Pbx): Section | undefined =>
  pbx.readConf('modules.conf').sections.findLast(({ name }) => name.toLowerCase() === 'modules')

const hasAutoload = (pbx: Pbx): boolean =>
  isTrue(findSettingValue(pbx.readConf('modules.conf'), 'modules', 'autoload'))

const findModuleLines = (pbx: Pbx, module: string, verbPattern: RegExp): Variable[] =>
  variablesIn(pbx.readConf('modules.conf'), 'modules').filter(
    ({ name, value }) =>
      verbPattern.test(name) && value.toLowerCase().replace(/(\.so)?$/, '.so') === module,
  )
