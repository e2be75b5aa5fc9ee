/** Whole commands for a person who tries `lampfield start` for the first time. */
import { accessSync, constants, existsSync } from 'node:fs'
import { LampfieldError } from '../model/error.ts'
import {
  resolveConfigFile,
  allSettings,
  systemConfFile,
  type Configuration,
  type Flags,
} from './configuration/configuration.ts'
import { userDataDirectory } from './configuration/settings.ts'
import { shellQuote } from '../model/name.ts'

const suggestedHttpAddress = '127.0.0.1:8090'

/** Returns messages on how to add a second node, and how to open the page. */
export function suggestNextSteps(
  { settings: { general, asterisk }, settingViews }: Configuration,
  flags: Flags,
  env: NodeJS.ProcessEnv,
): string[] {
  const messages: string[] = []

  // A second node cannot share a port, an entity ID or an Asterisk. With a name, this is one.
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
    messages.push(
      `to open the page at http://${suggestedHttpAddress}/, press Ctrl-C and run: ${command}`,
    )
  }
  return messages
}

/** Adds a command that works to the error of a user who cannot write the service's directory. */
export function addUserNodeRemedy(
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

  // The service's file can name a key that this user cannot read, and ports that are taken.
  const usesSystemConf =
    resolveConfigFile(flags, env) === systemConfFile && existsSync(systemConfFile)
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

/** The command with these flags, begun as the user began this one. */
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
