/**
 * The command "lampfield asterisk setup". Each of its steps has a folder:
 *
 * 1. `inspect` reads what Asterisk has loaded, its files and those of the node.
 * 2. `check` finds what only the administrator can change.
 * 3. `plan` writes the new files into a draft.
 * 4. `apply` writes the draft to the disk, reloads Asterisk and restarts the node.
 * 5. `verify` tests the result. If it finds a problem, `apply` rolls back.
 */
import { DeviceFilter } from '../../asterisk/state/device-context.ts'
import { CommandError } from '../command-error.ts'
import type { Call } from '../command.ts'
import { readOwnMailboxes, withdrawMailboxes } from './apply/mailboxes.ts'
import { readSharedSwitches, storeSwitches } from './apply/switches.ts'
import { Transaction } from './apply/transaction.ts'
import { checkHintSpelling, checkPerServerHints } from './check/hints.ts'
import { checkOldMechanisms } from './check/old-mechanisms.ts'
import { checkQueueMembers } from './check/queues.ts'
import {
  confirmPlan,
  printFailure,
  printNotes,
  printOldMechanisms,
  printPlan,
  printSuccess,
  printWarnings,
} from './dialog.ts'
import { readHints } from './inspect/dialplan.ts'
import { NodeConf } from './inspect/node-conf.ts'
import { inspectAsterisk } from './inspect/running-asterisk.ts'
import { ifServed, readBoundAddress } from './inspect/running-node.ts'
import { planSetup, planUndo, type Plan } from './plan/plan.ts'
import { readCluster, verifyCluster } from './verify/cluster.ts'

type SetupCall = Call<{ config?: string; dryRun?: true; yes?: true; undo?: true }>

/**
 * Connects the Asterisk on this machine with its node, or disconnects them with `--undo`. It is
 * idempotent. Resolves with false if it has changed nothing because it failed, or got no yes.
 */
export async function setUpAsterisk(call: SetupCall): Promise<boolean> {
  const node = new NodeConf(call.options, call.terminal.env)
  return call.options.undo ? disconnect(call, node) : connect(call, node)
}

async function connect({ options, terminal, client }: SetupCall, node: NodeConf): Promise<boolean> {
  const { stdout } = terminal
  const boundAddress = await readBoundAddress(client)
  let plan = await planSetup(await inspectAsterisk(), node, { boundAddress })
  assertApplicable(plan)
  printPlan(stdout, plan)

  // Scripts compare the standard output of a dry run with "No file needs a change."
  const adviceOutput = options.dryRun ? terminal.stderr : stdout
  printOldMechanisms(adviceOutput, await checkOldMechanisms(plan.pbx, node))
  if (options.dryRun) {
    plan.findings.notes.push(...(await notesOnHints(plan, node)))
    printNotes(adviceOutput, plan, await ifServed(readCluster(client)))
    return true
  }

  if (!options.yes && needsConfirmation(plan, node)) {
    const choices = await confirmPlan(terminal, plan)
    if (choices === undefined) {
      stdout.write('Nothing was changed.\n')
      return false
    }

    // The files may have changed while the prompt was open.
    const current = new NodeConf(options, terminal.env)
    plan = await planSetup(await inspectAsterisk(), current, { boundAddress, ...choices })
    assertApplicable(plan)
  }

  plan.findings.notes.push(...(await notesOnHints(plan, node)))
  const problems = await new Transaction(plan, client, stdout).connect()
  if (problems.length > 0) printFailure(stdout, problems)
  else printSuccess(stdout, plan, await verifyCluster(client))
  return problems.length === 0
}

async function disconnect(
  { options, terminal, client }: SetupCall,
  node: NodeConf,
): Promise<boolean> {
  const { stdout } = terminal
  const plan = planUndo(await inspectAsterisk(), node)
  assertApplicable(plan)
  printPlan(stdout, plan)
  printWarnings(stdout, await checkQueueMembers(client, node.settings.name))
  if (options.dryRun) return true

  const mailboxes = await readOwnMailboxes(client)
  const switches = await readSharedSwitches(client, node)
  const problems = await new Transaction(plan, client, stdout).disconnect()
  if (problems.length > 0) {
    printFailure(stdout, problems)
    return false
  }

  try {
    await storeSwitches(plan.pbx, switches)
  } finally {
    printWarnings(stdout, await withdrawMailboxes(client, mailboxes))
  }
  stdout.write('Asterisk and Lampfield are not connected any more.\n')
  return true
}

async function notesOnHints({ settings }: Plan, node: NodeConf): Promise<string[]> {
  try {
    const hints = await readHints()
    const filter = new DeviceFilter(settings, node.isSharedSwitch)
    return [...checkHintSpelling(hints, settings), ...checkPerServerHints(hints, filter, node.file)]
  } catch (error) {
    if (!(error instanceof CommandError)) throw error
    return [`The hints were not checked: ${error.message}`]
  }
}

function assertApplicable({ findings: { blockers } }: Plan): void {
  if (blockers.length > 0) throw new CommandError([...blockers, 'Nothing was changed.'].join('\n'))
}

/** The first confirmation also covers what later runs change in the files of the setup. */
function needsConfirmation({ pbx, draft, isStorageUnknown }: Plan, node: NodeConf): boolean {
  const isOwn = (file: string): boolean => pbx.isGenerated(file) || file === node.file
  const isUpdate = draft.changes.every(({ file, before }) => before !== undefined && isOwn(file))
  return !isUpdate || isStorageUnknown
}
