/** `lampfield db import` and `db deltree`: the commands that change many shared values. */
import { createReadStream } from 'node:fs'
import type { ControlClient } from '../../control/client/client.ts'
import { importFault, importLimits, isInFamily } from '../../control/routes/database-bulk.ts'
import type { DatabaseValue, Progress } from '../../control/schemas.ts'
import { readTextStream } from '../../control/text-file.ts'
import { LampfieldError } from '../../model/error.ts'
import { rowsOf, type Fault, type Row } from '../import/formats.ts'
import type { Output, Terminal } from '../terminal.ts'

/** A file with more faults mostly has the same one on each line. */
const faultsShown = 10
const valuesPerProgressLine = 10_000

/** Imports the values of a file, or those of one family in it. The path `-` is standard input. */
export async function importFile(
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
export async function deleteFamily(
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
