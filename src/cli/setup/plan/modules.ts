/** The modules that Asterisk needs to exchange states, now and after its next start. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import type { AsteriskSettings } from '../../../asterisk/settings.ts'
import {
  isTrue,
  placeText,
  variableOf,
  variablesIn,
  type Section,
  type Variable,
} from '../inspect/asterisk-conf.ts'
import type { Site } from './config-editor.ts'

/** Each stands after those that it needs. */
const needed = [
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

/** For the dialplan that reads and writes the switches of users. */
const forFollow = [
  'res_pjsip_messaging.so',
  'func_cut.so',
  'func_db.so',
  'func_devstate.so',
  'func_strings.so',
]

/** Plans the lines of modules.conf. Returns the modules that must be loaded now. */
export function planModules(site: Site, { credentials, follow = [] }: AsteriskSettings): string[] {
  const { running, obstacles } = site
  // Without it, Asterisk asks for no password.
  const forCredentials = credentials === undefined ? [] : ['res_pjsip_authenticator_digest.so']
  const modules = [...needed, ...forCredentials, ...(follow.length > 0 ? forFollow : [])]
  const missing = modules.filter((module) => !running.modules.has(module))
  if (!running.hasEntityId) {
    obstacles.push(
      `Asterisk has no entity ID, and publishes nothing without one: write "entityid = 02:00:00:00:00:01" into [options] of ` +
        `${site.at('asterisk.conf')}, with another last number on each server, and restart Asterisk.`,
    )
  }
  const absent = missing.filter((module) => !existsSync(join(running.moduleDirectory, module)))
  if (absent.length > 0) {
    obstacles.push(
      `${running.moduleDirectory} lacks ${absent.join(', ')}: install them, or choose them in "make menuselect".`,
    )
    return []
  }
  if (missing.includes('res_pjsip.so')) keepPjsipIdle(site)
  for (const module of modules) loadAtStart(site, module)
  return missing
}

/** A server without pjsip gets it for the node alone, so pjsip must take nothing from chan_sip. */
function keepPjsipIdle(site: Site): void {
  const section = ['pjsip.conf', 'pjsip_wizard.conf']
    .flatMap((name) => site.conf(name).sections)
    .find(
      (each) =>
        !site.isPart(each.place.file) &&
        /^(transport|registration|wizard)$/.test(variableOf(each, 'type')?.value ?? ''),
    )
  if (section !== undefined) {
    site.obstacles.push(
      `Asterisk runs without res_pjsip.so, and with it the section [${section.name}] at ${placeText(section.place)} would begin to work: ` +
        'remove that section, or load the module yourself.',
    )
  }
  const websocket = 'res_pjsip_transport_websocket.so'
  if (
    site.running.modules.has('chan_sip.so') &&
    isAutomatic(site) &&
    linesFor(site, websocket, /^noload$/).length === 0
  ) {
    site.addLine(
      modulesSection(site)!,
      `noload => ${websocket}`,
      'so that chan_sip keeps its WebSocket phones',
    )
  }
}

function loadAtStart(site: Site, module: string): void {
  const section = modulesSection(site)
  const refusals = linesFor(site, module, /^noload$/)
  const isNamed =
    isAutomatic(site) ||
    linesFor(site, module, /^(load|preload|require|preload-require)$/).length > 0
  if (section === undefined || (isNamed && refusals.length === 0)) return
  if (site.isFreepbx) {
    site.obstacles.push(
      `Asterisk does not load ${module}: allow it in FreePBX, in Settings > Asterisk Modules, and restart Asterisk.`,
    )
    return
  }
  for (const { place } of refusals) site.switchOff(place, 'because the node needs this module')
  if (!isNamed) site.addLine(section, `load => ${module}`, 'because the node needs this module')
}

const modulesSection = (site: Site): Section | undefined =>
  site.conf('modules.conf').sections.findLast(({ name }) => name.toLowerCase() === 'modules')

const isAutomatic = (site: Site): boolean =>
  isTrue(
    variablesIn(site.conf('modules.conf'), 'modules').findLast(({ name }) => name === 'autoload')
      ?.value,
  )

const linesFor = (site: Site, module: string, verb: RegExp): Variable[] =>
  variablesIn(site.conf('modules.conf'), 'modules').filter(
    ({ name, value }) =>
      verb.test(name) && value.toLowerCase().replace(/(\.so)?$/, '.so') === module,
  )
