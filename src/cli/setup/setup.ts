import { execFile, type ExecException } from 'node:child_process'
import {
  appendFileSync,
  chmodSync,
  chownSync,
  existsSync,
  mkdirSync,
  readFileSync,
  realpathSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import { dirname, join } from 'node:path'
import { createInterface } from 'node:readline/promises'
import { setTimeout } from 'node:timers/promises'
import { promisify } from 'node:util'
import type { BridgeStatus } from '../../asterisk/bridge.ts'
import { pjsipConf } from '../../asterisk/pjsip-conf.ts'
import type { AsteriskSettings } from '../../asterisk/settings.ts'
import type { ControlClient } from '../../control/client.ts'
import type { Check } from '../../control/schemas.ts'
import { readTextFile } from '../../control/text-file.ts'
import { LampfieldError } from '../../model/error.ts'
import type { Call } from '../commands.ts'
import { readConf } from '../conf-file.ts'
import { configurationFile, faultsError, readConfiguration } from '../configuration.ts'
import { freepbx, isFreepbx } from './freepbx.ts'
import { bridgeSettings } from '../settings.ts'
import { paint, type Output, type Terminal } from '../terminal.ts'

const execute = promisify(execFile)

/** A restarted node and a reloaded Asterisk know each other within some seconds, and its console answers at once. */
const answerMaxMs = 30_000
/** A node finds the others within this time, or knows why it cannot reach them. */
const othersMaxMs = 15_000

/**
 * Where the node listens for Asterisk. Asterisk knows it by this address, which no trunk to a program on this machine has, and which needs no
 * port: releases before 13.31, 16.8 and 17.2 cannot tell programs apart by their ports.
 */
const sipListen = '127.0.0.70:5070'

/** Ends each line that the setup writes into lampfield.conf. */
const mark = '; by "lampfield asterisk setup"'

/** A file that the setup adds to the configuration of Asterisk. */
interface Part {
  readonly name: string
  /** The file that gets the line `#include NAME`. */
  readonly including: string
  readonly text: (bridge: AsteriskSettings) => string
}

/** What the setup changes. */
interface Plan {
  /** The directory of Asterisk's configuration. */
  readonly directory: string
  readonly parts: readonly Part[]
  /** Settings for the section [asterisk] of lampfield.conf. */
  readonly settings: Readonly<Record<string, string>>
  /** How to give Asterisk a UDP transport, if it has none. */
  readonly udpRemedy: string
  /** Where the firewall lets other servers in, if this is known. */
  readonly firewallRemedy?: string
}

/**
 * Connects the Asterisk on this machine with its node, or disconnects them with `--undo`. It can run again at any time. Resolves with false
 * if hints are not shared afterwards.
 */
export async function setUpAsterisk(call: Call): Promise<boolean> {
  const { options, terminal } = call
  const configuration = readConfiguration(options, terminal.env)
  if (configuration.faults.length > 0) throw faultsError(configuration)
  const file = configurationFile(options, terminal.env)
  const plan = await makePlan()
  return options['undo'] === undefined ? connect(call, file, plan) : disconnect(call, file, plan)
}

async function connect({ options, terminal, client }: Call, file: string, plan: Plan): Promise<boolean> {
  const { stdout } = terminal
  const { directory, parts, settings } = plan
  const address = await transportAddress(plan.udpRemedy)
  const missing = parts.filter(({ name, including }) => !readIfThere(including).split('\n').some(isInclude(name)))
  const lines = missing.map(({ name, including }) => `the line "#include ${name}" to ${including}`)
  if (missing.length > 0 && options['yes'] === undefined && !(await agrees(terminal, `Add ${lines.join(', and ')}?`))) {
    stdout.write('Nothing was changed.\n')
    return false
  }
  // Only the Debian package brings this file.
  mkdirSync(dirname(file), { recursive: true })
  appendFileSync(file, '')
  replaceFile(file, withOwnLines(file, { mode: 'bridge', asterisk: address, sip_listen: sipListen, ...settings }), stdout)
  const bridge = bridgeSettings(readConfiguration(options, terminal.env).settings)
  const model = join(directory, 'pjsip.conf')
  for (const { name, text } of parts) replaceFile(join(directory, name), text(bridge), stdout, model)
  for (const { name, including } of missing) {
    const text = readIfThere(including).replace(/[^\n]$/, (last) => `${last}\n`)
    replaceFile(including, Buffer.from(`${text}#include ${name}\n`, 'latin1'), stdout, model)
  }
  await asterisk('core reload')
  await systemctl('restart', stdout)
  if (!(await isConnected(client, stdout))) return false
  await reportOthers(client, stdout, plan.firewallRemedy)
  return true
}

async function disconnect({ terminal: { stdout }, client }: Call, file: string, { directory, parts }: Plan): Promise<boolean> {
  // The other servers would keep the mailboxes of this one, and nothing would correct them any more.
  for (const { name } of await client.mailboxes().catch(() => [])) {
    const { entries } = await client.explain('mwi', name)
    const [newest] = [...entries].sort((a, b) => b.time - a.time)
    if (newest?.status === 'self') await client.unsetMailbox(name)
  }
  // When it stops, it withdraws the states of other servers from Asterisk, which must still listen.
  await systemctl('stop', stdout)
  const hasStopped = async (): Promise<boolean> => (await client.node().catch(() => undefined)) === undefined
  if (!(await becomesTrue(answerMaxMs, hasStopped)))
    throw new LampfieldError('peer-unreachable', 'The node still runs, so nothing was changed.')
  for (const { name, including } of parts) {
    // Asterisk does not load a file that includes a missing one, so the line goes first.
    const others = readIfThere(including)
      .split('\n')
      .filter((line) => !isInclude(name)(line))
    if (existsSync(including)) replaceFile(including, Buffer.from(others.join('\n'), 'latin1'), stdout)
    rmSync(join(directory, name), { force: true })
  }
  if (existsSync(file)) replaceFile(file, withoutOwnLines(textOf(file)), stdout)
  await asterisk('core reload')
  await systemctl('start', stdout)
  stdout.write('Asterisk and Lampfield are not connected any more.\n')
  return true
}

/** Runs a command in the Asterisk on this machine. */
async function asterisk(command: string): Promise<string> {
  try {
    return (await execute('asterisk', ['-rx', command], { timeout: answerMaxMs, killSignal: 'SIGKILL' })).stdout
  } catch (error) {
    const { killed, message } = error as ExecException
    if (killed === true)
      throw new LampfieldError('peer-unreachable', `Asterisk runs, but its console does not answer "${command}": restart Asterisk`)
    const reason = message.trim()
    throw new LampfieldError('peer-unreachable', `Asterisk must run, and this command needs root. ${reason}`)
  }
}

async function makePlan(): Promise<Plan> {
  const [, directory = '/etc/asterisk'] = /Configuration directory: +(.+)/.exec(await asterisk('core show settings')) ?? []
  const at = (name: string): string => join(directory, name)
  // FreePBX writes pjsip.conf itself, and leaves this file to administrators.
  const isGenerated = /^#include +"?pjsip_custom\.conf/m.test(readFileSync(at('pjsip.conf'), 'utf8'))
  const pjsip = { name: 'pjsip_lampfield.conf', including: at(isGenerated ? 'pjsip_custom.conf' : 'pjsip.conf'), text: pjsipConf }
  if (!isFreepbx(readIfThere(at('extensions.conf')))) {
    return { directory, parts: [pjsip], settings: {}, udpRemedy: 'add one to pjsip.conf, and restart Asterisk' }
  }
  const { dialplan, ...rest } = freepbx
  return {
    directory,
    parts: [pjsip, { name: 'extensions_lampfield.conf', including: at('extensions_custom.conf'), text: dialplan }],
    ...rest,
  }
}

/** Whether a line includes this file, also as others may have written it. */
const isInclude =
  (name: string) =>
  (line: string): boolean =>
    /^#include\s/.test(line) && line.includes(name)

/** A file of Asterisk, with one character for each byte: people write names in it in any encoding, and all of it must stay. */
const readIfThere = (file: string): string => (existsSync(file) ? readFileSync(file, 'latin1') : '')

/** Where this machine reaches Asterisk by UDP. The node listens on IPv4 unless it is told otherwise. */
async function transportAddress(udpRemedy: string): Promise<string> {
  const [, bound] = /^ *Transport: .* udp +\d+ +\d+ +(\d+\.\S+)/m.exec(await asterisk('pjsip show transports')) ?? []
  if (bound !== undefined) return bound.replace('0.0.0.0:', '127.0.0.1:')
  throw new LampfieldError('peer-unreachable', `Asterisk has no UDP transport for pjsip with an IPv4 address: ${udpRemedy}`)
}

/** The text of lampfield.conf with the settings of the connection. Those that the administrator wrote stay. */
function withOwnLines(file: string, settings: Readonly<Record<string, string>>): string {
  const text = withoutOwnLines(textOf(file))
  const written = readConf(file, text, []).filter(({ section }) => section === 'asterisk')
  const lines = Object.entries(settings)
    .filter(([key]) => !written.some((entry) => entry.key === key))
    .map(([key, value]) => `\n${key} = ${value} ${mark}`)
    .join('')
  const section = /^\[asterisk\].*$/im
  return section.test(text) ? text.replace(section, (header) => header + lines) : `${text}\n[asterisk]${lines}\n`
}

/** lampfield.conf as its editor saved it. The setup writes it in UTF-8. */
const textOf = (file: string): string => readTextFile(file, 'the configuration file').text

const withoutOwnLines = (text: string): string => text.replaceAll(new RegExp(`\n.*${mark}$`, 'gm'), '')

/** Replaces a file in one step, so that it is never half-written. A new one gets the owner and the mode of the model. */
function replaceFile(file: string, content: string | Buffer, stdout: Output, model: string = file): void {
  const isNew = !existsSync(file)
  const bytes = typeof content === 'string' ? Buffer.from(content) : content
  if (!isNew && readFileSync(file).equals(bytes)) return
  const { mode, uid, gid } = statSync(isNew ? model : file)
  // A link stays a link.
  const target = isNew ? file : realpathSync(file)
  const next = `${target}.new`
  try {
    writeFileSync(next, bytes, { mode: 0o600, flush: true })
    chownSync(next, uid, gid)
    chmodSync(next, mode)
    renameSync(next, target)
  } finally {
    rmSync(next, { force: true })
  }
  stdout.write(`${file} is ${isNew ? 'new' : 'changed'}\n`)
}

async function agrees({ stdin, stdout }: Terminal, question: string): Promise<boolean> {
  stdout.write(`${question} [y/n] `)
  for await (const answer of createInterface({ input: stdin })) return /^y(es)?$/i.test(answer.trim())
  return false
}

async function systemctl(verb: 'start' | 'stop' | 'restart', stdout: Output): Promise<void> {
  await execute('systemctl', [verb, 'lampfield']).catch((error: Error) =>
    stdout.write(`${error.message.trim()}\nPlease ${verb} the node yourself.\n`),
  )
}

/** Waits until the node and Asterisk know each other, or says why they do not. */
async function isConnected(client: ControlClient, stdout: Output): Promise<boolean> {
  let problems: readonly string[] = []
  const isWell = await becomesTrue(answerMaxMs, async () => {
    try {
      const status = await client.asterisk<BridgeStatus>()
      problems = status.entity === null ? ['Asterisk has not reported its states.', ...status.problems] : status.problems
    } catch (error) {
      problems = [(error as Error).message]
    }
    return problems.length === 0
  })
  if (!isWell)
    stdout.write(`${paint(stdout, 'Hints are not shared.', 'red')}\n${problems.map((problem) => `problem: ${problem}\n`).join('')}`)
  return isWell
}

/** Says with which servers hints are shared, or why with none. */
async function reportOthers(client: ControlClient, stdout: Output, firewallRemedy: string | undefined): Promise<void> {
  let others: string[] = []
  let report: Check | undefined
  await becomesTrue(othersMaxMs, async () => {
    others = (await client.members()).filter(({ status }) => status === 'alive').map(({ name }) => name)
    report = await client.check()
    return report.alarms.length > 0 || (others.length > 0 && report.agreed)
  })
  const { agreed = false, alarms = [], notes = [] } = report ?? {}
  // The first server of a cluster hears no other one, and all is well.
  const alone = agreed ? ' No other server runs Lampfield yet.' : ''
  const sharing = others.length > 0 ? ` Hints are shared with ${others.join(', ')}.` : alone
  stdout.write(`${paint(stdout, `Asterisk is connected.${sharing}`, 'green')}\n`)
  for (const alarm of alarms) stdout.write(`${agreed ? `note: ${alarm}` : paint(stdout, `alarm: ${alarm}`, 'red')}\n`)
  const isBlocked = alarms.some((alarm) => alarm.includes('firewall'))
  for (const note of isBlocked && firewallRemedy !== undefined ? [firewallRemedy, ...notes] : notes) stdout.write(`note: ${note}\n`)
}

/** Asks again and again. Resolves with false if it takes too long. */
async function becomesTrue(maxMs: number, condition: () => Promise<boolean>): Promise<boolean> {
  for (const endMs = Date.now() + maxMs; Date.now() < endMs; await setTimeout(250)) if (await condition()) return true
  return false
}
