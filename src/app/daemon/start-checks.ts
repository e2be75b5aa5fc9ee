/**
 * Checks for common settings that are well-formed, but that would make the daemon fail to start or
 * would disable a feature, such as an unreadable token file. Where possible, the checks reuse the
 * daemon's own validation functions. They never open the configured ports or the node's store,
 * because a running daemon may be using both.
 */
import { once } from 'node:events'
import { statSync } from 'node:fs'
import { createServer, isIP } from 'node:net'
import { hostOf } from '../../engine/network/address.ts'
import { isBug } from '../../engine/basics/telemetry.ts'
import {
  describeRefusedMove,
  findRefusedMove,
  previousKeyFileOf,
} from '../../engine/storage/move.ts'
import { readStoredRecords } from '../../engine/storage/offline.ts'
import { daemonWording } from '../user-io/wording.ts'
import { controlSocketPath } from '../api/client/control-socket.ts'
import { readTokenFile, readTokens } from '../api/token.ts'
import { invalidArgument, messageOf } from '../../engine/model/error.ts'
import type { ConfigProblem } from './configuration/conf-file.ts'
import type { Configuration } from './configuration/configuration.ts'
import { bridgeSettingsOf, httpOptionsOf } from './configuration/settings.ts'
import { hookErrorMessage } from './hooks/hook-file.ts'
import { isSetAsideRequested } from './set-aside.ts'

export async function findStartErrors({
  settings,
  settingViews,
  errors,
}: Configuration): Promise<ConfigProblem[]> {
  const { general, hooks, asterisk } = settings
  const startErrors: ConfigProblem[] = []

  async function check<Value>(
    setting: string,
    value: Value | undefined,
    assert: (value: Value) => unknown,
  ): Promise<void> {
    try {
      if (value !== undefined) await assert(value)
    } catch (error) {
      if (isBug(error)) throw error
      const source = settingViews.find(({ name }) => name === setting)?.source ?? setting
      startErrors.push({ source, sentence: messageOf(error) })
    }
  }

  await check('http_token_file', general.httpTokenFile, readTokenFile)
  await check('http_read_token_file', general.httpReadTokenFile, readTokenFile)
  const areTokensReadable = startErrors.length === 0

  await check('hooks.on_change', hooks.onChange, assertRunnable)
  await check('hooks.on_alarm', hooks.onAlarm, assertRunnable)
  // The remaining checks need a configuration that parsed without errors.
  if (errors.length > 0) return startErrors

  if (areTokensReadable) await check('http_read_token_file', httpOptionsOf(settings), readTokens)
  await check('data_dir', general.dataDir, controlSocketPath)
  await check('data_dir', general.dataDir, assertDirectory)
  await check('http', general.http?.host, assertLocalAddress)
  for (const address of general.listen) await check('listen', hostOf(address), assertLocalAddress)
  if (asterisk.mode === 'off') return startErrors

  await check('asterisk.sip_listen', asterisk.sipListen.host, assertLocalAddress)
  await check('asterisk.follow', asterisk.follow, (follow) => {
    if (follow.includes('forwarding') && bridgeSettingsOf(settings).credentials === undefined) {
      throw invalidArgument(
        'call forwarding is synchronized only with a password for Asterisk: run "lampfield asterisk setup"',
      )
    }
  })
  return startErrors
}

/**
 * Predicts that the node will refuse to bring its store to another cluster. That is certain only if
 * the configuration has the setting in question, because a flag of the node could otherwise give it.
 */
export async function findMoveProblems({
  settings: { general },
  settingViews,
  errors,
}: Configuration): Promise<Partial<Pick<Configuration, 'errors' | 'warnings'>>> {
  const { cluster, keyFile, movedFrom, dataDir } = general
  if (errors.length > 0 || isSetAsideRequested(dataDir)) return {}

  const records = await readStoredRecords(dataDir)
  if (records === undefined) {
    const sentence = 'the store cannot be read now, so its cluster name and key were not checked'
    return { warnings: [{ source: dataDir, sentence }] }
  }

  const file = keyFile === undefined ? previousKeyFileOf(records) : undefined
  const destination = { cluster, keys: keyFile ?? [], file, movedFrom, dataDirectory: dataDir }
  const move = findRefusedMove(records, destination)
  if (move === undefined) return {}

  const setting = move.setting === 'name' ? 'cluster' : 'key_file'
  const { source } = settingViews.find(({ name }) => name === setting)!
  const sentence = describeRefusedMove(move, daemonWording)
  if (source !== 'default') return { errors: [{ source, sentence }] }
  return { warnings: [{ source: setting, sentence: `without this setting, ${sentence}` }] }
}

function assertRunnable(program: string): void {
  const errorMessage = hookErrorMessage(program)
  if (errorMessage !== undefined) throw invalidArgument(`${program} cannot run: ${errorMessage}`)
}

/** Throws if `path` exists but is not a directory. A missing directory is created at startup. */
function assertDirectory(path: string): void {
  try {
    statSync(`${path}/.`)
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException
    if (code === 'ENOTDIR') throw invalidArgument(`${path} is not a directory`)
    // Tolerate EACCES, because the service's user may have permissions that the current user lacks.
    if (code !== 'ENOENT' && code !== 'EACCES') throw error
  }
}

async function assertLocalAddress(host: string): Promise<void> {
  if (isIP(host) === 0 || ['0.0.0.0', '::'].includes(host)) return

  const server = createServer()
  try {
    await once(server.listen(0, host), 'listening')
  } catch (error) {
    throw invalidArgument(
      `the node cannot listen on ${host} (${messageOf(error)}): use an address of this machine`,
    )
  }
  server.close()
}
