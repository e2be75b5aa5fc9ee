/** Quotes from the logs of Asterisk, which alone tell why it has refused something. */
import { closeSync, openSync, readSync, statSync } from 'node:fs'
import { resolve } from 'node:path'
import { variablesIn } from './asterisk-conf.ts'
import { asterisk } from './running-asterisk.ts'
import type { Site } from '../plan/config-editor.ts'

/** So much of the end of a log is searched, and so many lines are quoted. */
const logMaxBytes = 1_000_000
const quotesMax = 3

/**
 * Begins to follow the logs, `backBytes` before their end. The result quotes the last complaints
 * that contain one of some words.
 */
export async function followLogs(
  site: Site,
  backBytes: number,
): Promise<(words: readonly string[]) => string[]> {
  const sizeOf = (file: string): number => statSync(file, { throwIfNoEntry: false })?.size ?? 0
  // The console shows 35 bytes of a path, and logger.conf has the rest.
  const shown = ((await asterisk('logger show channels')).match(/^\/.{34}(?= File)/gm) ?? []).map(
    (path) => path.trimEnd(),
  )
  const named = variablesIn(site.conf('logger.conf'), 'logfiles').map(({ written }) =>
    resolve(site.running.logDirectory, written),
  )
  const files = [
    ...new Set(
      shown.flatMap((path) =>
        path.length < 35 ? [path] : named.filter((file) => file.startsWith(path)),
      ),
    ),
  ]
  const begins = files.map((file) => Math.max(0, sizeOf(file) - backBytes))
  return (words) => {
    const lines = files.flatMap((file, index) =>
      readPart(file, begins[index]!, sizeOf(file)).split('\n'),
    )
    const complaints = lines.flatMap(
      (line) => /\b(?:NOTICE|WARNING|ERROR)\[\S* (.*)/.exec(line)?.slice(1) ?? [],
    )
    const telling = complaints.filter((text) => words.some((word) => text.includes(word)))
    // Each request has another Call-ID.
    return [
      ...new Set(telling.map((text) => `Asterisk logs: ${text.replace(/ \(callid: [^)]*\)/, '')}`)),
    ].slice(-quotesMax)
  }
}

function readPart(file: string, begin: number, end: number): string {
  if (end <= begin) return ''
  const bytes = Buffer.alloc(Math.min(end - begin, logMaxBytes))
  const descriptor = openSync(file, 'r')
  try {
    readSync(descriptor, bytes, 0, bytes.length, end - bytes.length)
  } finally {
    closeSync(descriptor)
  }
  return bytes.toString()
}
