/**
 * What a start would refuse or switch off, although each setting is well-formed. The checks call
 * the functions of the start, but use no port and no store, because the node may be running.
 */
import { once } from 'node:events'
import { statSync } from 'node:fs'
import { createServer, isIP } from 'node:net'
import { hostOf } from '../../cluster/network/address.ts'
import { isBug } from '../../cluster/telemetry.ts'
import { socketPath } from '../../control/client/client.ts'
import { readTokenFile, readTokens } from '../../control/token.ts'
import { invalid, messageOf } from '../../model/error.ts'
import type { Finding } from '../configuration/conf-file.ts'
import type { Configuration } from '../configuration/configuration.ts'
import { bridgeSettings, httpOptions } from '../configuration/settings.ts'
import { hookFault } from './hook-file.ts'

export async function startFaults({ settings, views, faults }: Configuration): Promise<Finding[]> {
  const { general, hooks, asterisk } = settings
  const found: Finding[] = []

  async function check<Value>(
    setting: string,
    value: Value | undefined,
    assert: (value: Value) => unknown,
  ): Promise<void> {
    try {
      if (value !== undefined) await assert(value)
    } catch (error) {
      if (isBug(error)) throw error
      const source = views.find(({ name }) => name === setting)?.source ?? setting
      found.push({ source, sentence: messageOf(error) })
    }
  }

  await check('http_token_file', general.httpTokenFile, readTokenFile)
  await check('http_read_token_file', general.httpReadTokenFile, readTokenFile)
  const areTokensReadable = found.length === 0

  await check('hooks.on_change', hooks.onChange, assertRunnable)
  await check('hooks.on_alarm', hooks.onAlarm, assertRunnable)
  // The other checks need complete settings.
  if (faults.length > 0) return found

  if (areTokensReadable) await check('http_read_token_file', httpOptions(settings), readTokens)
  await check('data_dir', general.dataDir, socketPath)
  await check('data_dir', general.dataDir, assertDirectory)
  await check('http', general.http?.host, assertLocal)
  for (const address of general.listen) await check('listen', hostOf(address), assertLocal)
  if (asterisk.mode === 'off') return found

  await check('asterisk.sip_listen', asterisk.sipListen.host, assertLocal)
  await check('asterisk.follow', asterisk.follow, (follow) => {
    const isSecure =
      general.keyFile !== undefined && bridgeSettings(settings).credentials !== undefined
    if (follow.includes('forwarding') && !isSecure) {
      throw invalid(
        'call forwarding is synchronized only with a cluster key and a password for Asterisk: run "lampfield invite", and then "lampfield asterisk setup"',
      )
    }
  })
  return found
}

function assertRunnable(program: string): void {
  const fault = hookFault(program)
  if (fault !== undefined) throw invalid(`${program} cannot run: ${fault}`)
}

/** A start creates a missing directory. */
function assertDirectory(path: string): void {
  try {
    statSync(`${path}/.`)
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException
    if (code === 'ENOTDIR') throw invalid(`${path} is not a directory`)
    // The user of the service can have other permissions than this one.
    if (code !== 'ENOENT' && code !== 'EACCES') throw error
  }
}

async function assertLocal(host: string): Promise<void> {
  if (isIP(host) === 0 || ['0.0.0.0', '::'].includes(host)) return

  const server = createServer()
  try {
    await once(server.listen(0, host), 'listening')
  } catch (error) {
    throw invalid(
      `the node cannot listen on ${host} (${messageOf(error)}): use an address of this machine`,
    )
  }
  server.close()
}
