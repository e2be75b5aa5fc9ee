/** Suggests ready-to-run commands to someone who is trying `lampfield start` for the first time. */
import { accessSync, constants } from 'node:fs'
import { LampfieldError } from '../../engine/model/error.ts'
import {
  findConfigFile,
  allSettings,
  systemConfFile,
  type Configuration,
  type Flags,
} from './configuration/configuration.ts'
import { userDataDirectory } from './configuration/data-directory.ts'
import { shellQuote } from '../../engine/model/name.ts'

const suggestedHttpAddress = '127.0.0.1:8090'

/** Returns messages that explain how to add a second node and how to open the web UI. */
export function suggestNextSteps(
  { settings: { general, asterisk }, settingViews }: Configuration,
  flags: Flags,
  env: NodeJS.ProcessEnv,
): string[] {
  const messages: string[] = []

  // Suggest a command for starting a second node only if the two nodes would not clash over a port,
  // a configured entity ID or the connection to Asterisk. A node with a custom name is assumed to
  // be the second node already.
  const isFirstNode =
    ['listen', 'entity_id', 'name'].every((name) => isDefault(settingViews, name)) &&
    asterisk.mode === 'off'
  if (isFirstNode) {
    const http = general.http === undefined ? undefined : 'none'
    const secondNodeFlags = { ...flags, dataDir: `${general.dataDir}-2`, name: 'second', http }
    messages.push(
      `to add a second node, run in another terminal: ${formatStartCommand(secondNodeFlags, env)}`,
    )
  }

  if (general.http === undefined && flags['name'] === undefined) {
    const command = formatStartCommand({ ...flags, http: suggestedHttpAddress }, env)
    messages.push(`to open the web UI, press Ctrl-C and run: ${command}`)
  }
  return messages
}

/**
 * Extends the error from a failed start if this user cannot write to the system service's data
 * directory. The new message suggests a command that runs a node in the user's own directory. Any
 * other error is returned unchanged.
 */
export function addUserDirectoryRemedy(
  error: unknown,
  { settings, settingViews }: Configuration,
  flags: Flags,
  env: NodeJS.ProcessEnv,
): unknown {
  const { dataDir } = settings.general
  const isServiceDirectory = isDefault(settingViews, 'data_dir') && dataDir !== userDataDirectory()
  if (!(error instanceof LampfieldError) || !isServiceDirectory || !isReadOnly(dataDir)) {
    return error
  }

  // Make the suggested command ignore the service's configuration file. That file may name a key
  // file that this user cannot read, or ports that the service is using.
  const usesSystemConf = findConfigFile(flags, env) === systemConfFile
  const userNodeFlags = {
    ...flags,
    ...(usesSystemConf && { config: '/dev/null' }),
    dataDir: userDataDirectory(),
  }
  const remedy = `${dataDir} belongs to the service. For a node of your own, run: ${formatStartCommand(userNodeFlags, env)}`
  return new LampfieldError(error.code, `${error.message}\n${remedy}`, { cause: error })
}

const isDefault = (settingViews: Configuration['settingViews'], name: string): boolean =>
  settingViews.some((view) => view.name === name && view.source === 'default')

function isReadOnly(directory: string): boolean {
  try {
    accessSync(directory, constants.W_OK)
    return false
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'EACCES'
  }
}

/**
 * Formats a start command with the given flags, using the same launcher as the current process:
 * `npm start`, `npx lampfield` or plain `lampfield`.
 */
function formatStartCommand(flags: Flags, env: NodeJS.ProcessEnv): string {
  const knownFlags = [
    { name: 'config', flag: '--config' },
    ...allSettings.filter(({ section }) => section === 'general'),
  ]
  const words = knownFlags.flatMap(({ name, flag }) =>
    [flags[name] ?? []].flat().flatMap((value) => [flag, shellQuote(String(value))]),
  )

  if (env['npm_lifecycle_event'] === 'start') return `npm start -- ${words.join(' ')}`
  return `${env['npm_command'] === 'exec' ? 'npx ' : ''}lampfield start ${words.join(' ')}`
}
