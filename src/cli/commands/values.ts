/** The commands for shared values: `lampfield db`. */
import { createReadStream } from 'node:fs'
import type { ControlClient } from '../../control/client/client.ts'
import { importFault, importLimits, isInFamily } from '../../control/routes/database-bulk.ts'
import type { DatabaseValue, Progress } from '../../control/schemas.ts'
import { readTextStream } from '../../control/text-file.ts'
import { LampfieldError } from '../../model/error.ts'
import { csvOf, rowsOf, type Fault, type Row } from '../import/formats.ts'
import { expiryColumn, table, type Output, type Terminal } from '../terminal.ts'
import { query, type Command } from './command.ts'
import { forOption, ttlOf } from './duration.ts'

export const valueCommands: readonly Command[] = [
  query({
    usage: 'db show [family]',
    help: 'Lists the shared values: strings that all servers store for their dialplans.',
    examples: ['db show desk'],
    ask: (client, [family]) => client.values(family),
    show: (values, output) =>
      values.length === 0
        ? 'there is no such value'
        : table(output, values, {
            KEY: ({ key }) => key,
            VALUE: ({ value }) => value,
            ...expiryColumn(values),
          }),
  }),
  {
    usage: 'db get <family> <key>',
    help: 'Prints a shared value. Exits with 1 if there is no such key.',
    examples: ['db get desk 104'],
    async run({ client, args, terminal: { stdout, stderr } }) {
      const found = await client.value(args.join('/'))
      if (found === undefined) stderr.write(`there is no key ${args.join('/')}\n`)
      else stdout.write(`${found.value}\n`)
      return found !== undefined
    },
  },
  {
    usage: 'db put <family> <key> <value>',
    help: 'Sets a shared value on all servers. It stays until it is changed, even if this server stops or crashes.',
    options: forOption,
    examples: ['db put desk 104 5001'],
    run: ({ client, args: [family, key, value = ''], options }) =>
      client.putValue(`${family}/${key}`, value, ttlOf(options)),
  },
  {
    usage: 'db del <family> <key>',
    help: 'Deletes a shared value on all servers.',
    examples: ['db del desk 104'],
    async run({ client, args, terminal }) {
      if (!(await client.deleteValue(args.join('/'))))
        terminal.stderr.write(`there is no key ${args.join('/')}\n`)
    },
  },
  {
    usage: 'db deltree <family> [keytree]',
    help: 'Deletes all shared values of a family on all servers. Exits with 1 if there is none.',
    examples: ['db deltree desk', 'db deltree AMPUSER 104'],
    run: ({ client, args, terminal }) => deleteFamily(client, args.join('/'), terminal),
  },
  {
    usage: 'db export [family]',
    help: 'Prints the shared values as CSV, for a backup or a spreadsheet.',
    examples: ['db export > values.csv'],
    run: async ({ client, args: [family], terminal }) =>
      void terminal.stdout.write(csvOf(await client.values(family))),
  },
  {
    usage: 'db import <file> [family]',
    help: 'Imports the shared values of a file, or none if it has an error. It reads CSV, the output of "db show --json", and that of "database show" in Asterisk. The file - is standard input. Other keys stay as they are.',
    examples: ['db import values.csv', 'db import values.csv desk'],
    run: ({ client, args: [file = '', family], terminal }) =>
      importFile(client, file, family, terminal),
  },
]

/** A file with more faults mostly has the same one on each line. */
const faultsShown = 10
const valuesPerProgressLine = 10_000

/** Imports the values of a file, or those of one family in it. The path `-` is standard input. */
async function importFile(
  client: ControlClient,
  path: string,
  family: string | undefined,
  terminal: Terminal,
): Promise<void> {
  const name = path === '-' ? 'standard input' : path
  const { text } = await readTextStream(
    path === '-' ? terminal.stdin : createReadStream(path),
    name,
    importLimits,
  )
  const { values, faults } = checked(rowsOf(text), family)
  if (faults.length > 0) {
    const shown = faults.slice(0, faultsShown).map(({ line, fault }) => `${name}:${line}: ${fault}`)
    throw refusal(
      ...shown,
      ...(faults.length > faultsShown
        ? [`and ${counted(faults.length - faultsShown, 'more fault')}`]
        : []),
    )
  }
  if (values.length > importLimits.values)
    throw refusal(`${name} has more than ${counted(importLimits.values, 'value')}: divide the file`)
  if (Buffer.byteLength(JSON.stringify({ values })) > importLimits.requestBytes)
    throw refusal(
      `the values of ${name} take more than ${importLimits.requestBytes / 1e6} MB as JSON: divide the file`,
    )
  if (values.length === 0 && family !== undefined)
    throw refusal(`${name} has no value of the family ${family}, in which case matters`)
  const { total, expired, forwardings } = await client.importValues(
    values,
    progressOn(terminal.stderr),
  )
  terminal.stdout.write(`imported ${counted(total, 'value')}\n`)
  if (expired > 0) terminal.stdout.write(`skipped ${counted(expired, 'expired value')}\n`)
  if (forwardings > 0)
    terminal.stdout.write(
      `skipped ${counted(forwardings, 'call forwarding')}: the family CF can be set only in Asterisk\n`,
    )
}

/** Resolves with whether the family had a value. */
async function deleteFamily(
  client: ControlClient,
  family: string,
  { stdout, stderr }: Terminal,
): Promise<boolean> {
  const { total } = await client.deleteValues(family, progressOn(stderr))
  if (total === 0) stderr.write(`there is no family ${family}\n`)
  else stdout.write(`deleted ${counted(total, 'value')}\n`)
  return total > 0
}

/** The values of a family, each key once, and all that stands against their import. */
function checked(
  rows: readonly (Row | Fault)[],
  family: string | undefined,
): { values: DatabaseValue[]; faults: Fault[] } {
  const byKey = new Map<string, Row>()
  const faults = rows.flatMap((row): Fault | [] => {
    if ('fault' in row) return row
    if (!isInFamily(row.key, family)) return []
    const first = byKey.get(row.key) ?? row
    byKey.set(row.key, first)
    const differs = first.value !== row.value || first.expiresAt !== row.expiresAt
    const fault =
      importFault(row) ??
      (differs
        ? `line ${first.line} has the same key with another value: remove one of them`
        : undefined)
    return fault === undefined ? [] : { line: row.line, fault }
  })
  return { values: Array.from(byKey.values(), ({ line, ...value }) => value), faults }
}

const refusal = (...reasons: readonly string[]): LampfieldError =>
  new LampfieldError('file-invalid', [...reasons, 'nothing was imported'].join('\n'))

/** Small work is silent. */
function progressOn(output: Output): (progress: Progress) => void {
  let shown = 0
  return ({ done, total }) => {
    if (done - shown < valuesPerProgressLine) return
    shown = done
    output.write(`${done.toLocaleString('en')} of ${counted(total, 'value')}\n`)
  }
}

const counted = (count: number, noun: string): string =>
  `${count.toLocaleString('en')} ${noun}${count === 1 ? '' : 's'}`
