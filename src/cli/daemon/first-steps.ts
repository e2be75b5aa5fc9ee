/** Whole commands for a person who tries `lampfield start` for the first time. */
import { accessSync, constants, existsSync } from 'node:fs'
import { LampfieldError } from '../../model/error.ts'
import {
  configurationFile,
  rows,
  systemConfFile,
  type Configuration,
  type Flags,
} from '../configuration/configuration.ts'
import { userDataDirectory } from '../configuration/settings.ts'
import { shellWord } from '../../model/name.ts'

const pageAddress = '127.0.0.1:8090'

/** Returns messages on how to add a second node, and how to open the page. */
export function nextSteps(
  { settings: { general, asterisk }, views }: Configuration,
  flags: Flags,
  env: NodeJS.ProcessEnv,
): string[] {
  const messages: string[] = []

  // A second node cannot share a port, an entity ID or an Asterisk. With a name, this is one.
  const isFirstNode =
    ['listen', 'entity_id', 'name'].every((name) => isDefault(views, name)) &&
    asterisk.mode === 'off'
  if (isFirstNode) {
    const http = general.http === undefined ? undefined : 'none'
    const second = { ...flags, dataDir: `${general.dataDir}-2`, name: 'second', http }
    messages.push(`to add a second node, run in another terminal: ${startCommand(second, env)}`)
  }

  if (general.http === undefined && flags['name'] === undefined) {
    const command = startCommand({ ...flags, http: pageAddress }, env)
    messages.push(`to open the page at http://${pageAddress}/, press Ctrl-C and run: ${command}`)
  }
  return messages
}

/** Adds a command that works to the error of a user who cannot write the service's directory. */
export function withOwnNodeCommand(
  error: unknown,
  { settings, views }: Configuration,
  flags: Flags,
  env: NodeJS.ProcessEnv,
): unknown {
  const { dataDir } = settings.general
  const isOfService = isDefault(views, 'data_dir') && dataDir !== userDataDirectory()
  if (!(error instanceof LampfieldError) || !isOfService || !isReadOnly(dataDir)) return error

  // The service's file can name a key that this user cannot read, and ports that are taken.
  const usesSystemConf =
    configurationFile(flags, env) === systemConfFile && existsSync(systemConfFile)
  const own = {
    ...flags,
    ...(usesSystemConf && { config: '/dev/null' }),
    dataDir: userDataDirectory(),
  }
  const remedy = `${dataDir} belongs to the service. For a node of your own, run: ${startCommand(own, env)}`
  return new LampfieldError(error.code, `${error.message}\n${remedy}`, { cause: error })
}

const isDefault = (views: Configuration['views'], name: string): boolean =>
  views.some((view) => view.name === name && view.source === 'default')

function isReadOnly(directory: string): boolean {
  try {
    accessSync(directory, constants.W_OK)
    return false
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'EACCES'
  }
}

/** The command with these flags, begun as the user began this one. */
function startCommand(flags: Flags, env: NodeJS.ProcessEnv): string {
  const known = [
    { name: 'config', flag: '--config' },
    ...rows.filter(({ section }) => section === 'general'),
  ]
  const words = known.flatMap(({ name, flag }) =>
    [flags[name] ?? []].flat().flatMap((value) => [flag, shellWord(String(value))]),
  )

  if (env['npm_lifecycle_event'] === 'start') return `npm start -- ${words.join(' ')}`
  return `${env['npm_command'] === 'exec' ? 'npx ' : ''}lampfield start ${words.join(' ')}`
}
