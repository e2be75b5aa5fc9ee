/**
 * The command "lampfield asterisk setup": it shows its plan, asks, applies the plan, and reports.
 */
import { createInterface } from 'node:readline/promises'
import type { BridgeStatus } from '../../asterisk/bridge.ts'
import type { ControlClient } from '../../control/client/client.ts'
import type { Check } from '../../control/schemas.ts'
import { CommandError } from '../command-error.ts'
import type { Call } from '../commands/command.ts'
import { paint, type Output, type Terminal } from '../terminal.ts'
import { firewallRemedy } from './plan/freepbx.ts'
import { NodeConf } from './inspect/node-conf.ts'
import { makePlan, makeUndoPlan } from './plan/plan.ts'
import { asterisk, survey } from './inspect/running-asterisk.ts'
import type { Site } from './plan/config-editor.ts'
import { becomesTrue, Transaction } from './apply/transaction.ts'

/** A node finds the others within this time, or knows why it cannot reach them. */
const othersMaxMs = 15_000

/**
 * Connects the Asterisk on this machine with its node, or disconnects them with `--undo`. It can
 * run again at any time. Resolves with false if it has changed nothing because it failed, or got no
 * yes.
 */
export async function setUpAsterisk(call: Call): Promise<boolean> {
  const node = new NodeConf(call.options, call.terminal.env)
  return call.options['undo'] === undefined ? connect(call, node) : disconnect(call, node)
}

async function connect({ options, terminal, client }: Call, node: NodeConf): Promise<boolean> {
  const { stdout } = terminal
  const held = (await client.asterisk<BridgeStatus>().catch(() => undefined))?.sipListen
  let plan = await makePlan(await survey(), node, { held })
  refuseObstacles(plan.site)
  showPlan(plan.site, stdout, plan.modules)
  if (options['dryRun'] !== undefined) return true

  const { site } = plan
  const isAsked = options['yes'] === undefined
  // What a later run changes in the files of the setup was agreed to at the first.
  const needsConsent = site.draft.changes.some(
    ({ file, before }) => before === undefined || !(site.isPart(file) || file === node.file),
  )
  if (isAsked && (needsConsent || plan.needsStorage)) {
    const answers = await interview(terminal, plan.needsStorage)
    if (answers === undefined) {
      stdout.write('Nothing was changed.\n')
      return false
    }
    // The files may have changed while the question was open.
    plan = await makePlan(await survey(), new NodeConf(options, terminal.env), { held, ...answers })
    refuseObstacles(plan.site)
  }

  if (!succeeded(await new Transaction(plan.site, client, stdout).connect(plan), stdout)) {
    return false
  }
  await reportOthers(client, stdout, site.isFreepbx)
  for (const note of plan.site.notes) stdout.write(`note: ${note}\n`)
  if (plan.needsStorage && plan.settings.mailboxStorage !== 'shared') {
    stdout.write(
      'note: Asterisk polls its mailboxes. If all servers read the same voicemail storage, change mailbox_storage to shared in ' +
        `${node.file}, and restart the node.\n`,
    )
  }
  if (!(await client.node()).keyed) {
    stdout.write(
      'The cluster has no key, so everyone on the network can join it. Make a key, and add servers with it: lampfield invite\n',
    )
  }
  return true
}

async function disconnect(
  { options, terminal: { stdout }, client }: Call,
  node: NodeConf,
): Promise<boolean> {
  const site = makeUndoPlan(await survey(), node)
  refuseObstacles(site)
  showPlan(site, stdout, [])
  for (const member of await strandedMembers(client, node.settings.name)) {
    stdout.write(
      `${paint(stdout, `note: ${member} will be invalid, and not be rung: give it another state interface, or none.`, 'yellow')}\n`,
    )
  }
  if (options['dryRun'] !== undefined) return true
  // The other servers would keep the mailboxes of this one, and nothing would correct them any
  // more.
  for (const { name } of await client.mailboxes().catch(() => [])) {
    const { entries } = await client.explain('mwi', name)
    const [newest] = [...entries].sort((a, b) => b.time - a.time)
    if (newest?.status === 'self') await client.unsetMailbox(name)
  }
  if (!succeeded(await new Transaction(site, client, stdout).disconnect(), stdout)) return false
  stdout.write('Asterisk and Lampfield are not connected any more.\n')
  return true
}

function refuseObstacles({ obstacles }: Site): void {
  if (obstacles.length > 0) {
    throw new CommandError([...obstacles, 'Nothing was changed.'].join('\n'))
  }
}

function showPlan({ draft: { changes } }: Site, stdout: Output, modules: readonly string[]): void {
  const steps = [
    ...changes.flatMap(({ file, before, reasons }) =>
      reasons.map((reason) => `${file}${before === undefined ? ' (new)' : ''}: ${reason}`),
    ),
    ...(modules.length === 0 ? [] : [`Asterisk: load ${modules.join(', ')}`]),
  ]
  if (steps.length === 0) stdout.write('No file needs a change.\n')
  else {
    stdout.write(
      `The plan:\n${steps.map((step) => `  ${step}\n`).join('')}Then Asterisk reloads, and the node restarts. Calls go on.\n`,
    )
  }
}

/** Undefined without a yes. */
async function interview(
  { stdin, stdout }: Terminal,
  needsStorage: boolean,
): Promise<{ mailboxStorage?: 'separate' | 'shared' } | undefined> {
  const reader = createInterface({ input: stdin })
  const lines = reader[Symbol.asyncIterator]()
  /** Undefined at the end of the input. */
  const agrees = async (question: string): Promise<boolean | undefined> => {
    stdout.write(`${question} [y/n] `)
    const answer = await lines.next()
    return answer.done === true ? undefined : /^y(es)?$/i.test(answer.value.trim())
  }
  try {
    if ((await agrees('Go on?')) !== true) return undefined
    const isShared = needsStorage
      ? await agrees('Do all servers read the same voicemail storage (NFS, ODBC or IMAP)?')
      : undefined
    return isShared === undefined ? {} : { mailboxStorage: isShared ? 'shared' : 'separate' }
  } finally {
    reader.close()
  }
}

function succeeded(causes: readonly string[], stdout: Output): boolean {
  if (causes.length === 0) return true
  stdout.write(`${paint(stdout, 'The setup failed, and has restored all files.', 'red')}\n`)
  for (const cause of causes) stdout.write(`problem: ${cause}\n`)
  return false
}

/**
 * The members of queues whose state only Lampfield knows: by a hint of the setup, or as a phone
 * that no driver of this server has.
 */
async function strandedMembers(client: ControlClient, name: string): Promise<string[]> {
  const members: string[] = []
  let queue = ''
  for (const line of (await asterisk('queue show')).split('\n')) {
    queue = /^(\S.*) has \d+ calls/.exec(line)?.[1] ?? queue
    const [, member, device] =
      /^ +(.+ from (\S+)\)) \(ringinuse/.exec(line) ??
      /^ +((?:.+ \()?([^\s()]+)\)?) \(ringinuse/.exec(line) ??
      []
    if (device === undefined) continue
    const { entries = [] } = /^\w+\//.test(device)
      ? await client.explain('device_state', device).catch(() => ({ entries: [] }))
      : {}
    const isRemote =
      entries.length > 0 &&
      entries.every(({ status, value }) => status !== 'self' || value === 'INVALID')
    if (isRemote || (device.startsWith('hint:') && device.endsWith(`@${name}`))) {
      members.push(`In the queue ${queue}, the member ${member}`)
    }
  }
  return members
}

/** Says with which servers hints are shared, or why with none. */
async function reportOthers(
  client: ControlClient,
  stdout: Output,
  isFreepbx: boolean,
): Promise<void> {
  let others: string[] = []
  let report: Check | undefined
  await becomesTrue(othersMaxMs, async () => {
    others = (await client.members())
      .filter(({ status }) => status === 'alive')
      .map(({ name }) => name)
    report = await client.check()
    return report.alarms.length > 0 || (others.length > 0 && report.agreed)
  })
  const { agreed = false, alarms = [], notes = [] } = report ?? {}
  // The first server of a cluster hears no other one, and all is well.
  const alone = agreed ? ' No other server runs Lampfield yet.' : ''
  const sharing = others.length > 0 ? ` Hints are shared with ${others.join(', ')}.` : alone
  stdout.write(`${paint(stdout, `Asterisk is connected.${sharing}`, 'green')}\n`)
  for (const alarm of alarms) {
    stdout.write(`${agreed ? `note: ${alarm}` : paint(stdout, `alarm: ${alarm}`, 'red')}\n`)
  }
  const needsRemedy = isFreepbx && (await isBehindFirewall(client))
  for (const note of needsRemedy ? [firewallRemedy, ...notes] : notes) {
    stdout.write(`note: ${note}\n`)
  }
}

async function isBehindFirewall(client: ControlClient): Promise<boolean> {
  const members = await client.members().catch(() => [])
  const alarms = members.flatMap(({ alarmDetails = [] }) => alarmDetails)
  return alarms.some(({ cause }) => cause === 'firewall')
}
