/** The Asterisk that runs on this machine, asked through its console. */
import { spawn } from 'node:child_process'
import { lstatSync, statSync } from 'node:fs'
import { stripVTControlCharacters } from 'node:util'
import type { Address } from '../../../asterisk/settings.ts'
import { CommandError } from '../../command-error.ts'

/** A reload with thousands of phones ends within this time. */
const answerMaxMs = 30_000
/** The console cuts off the name of an endpoint here. */
const nameMaxBytes = 51

export interface Transport extends Address {
  readonly name: string
  readonly protocol: string
}

/** A section that tells Asterisk which endpoint sends from an address. */
export interface Identify {
  readonly name: string
  readonly endpoint: string
  /** Such as `10.0.0.0/8` and `!10.0.0.1/32`. */
  readonly matches: readonly string[]
}

/** What Asterisk has loaded. */
export interface Survey {
  /** The directory of its configuration. */
  readonly directory: string
  readonly moduleDirectory: string
  readonly logDirectory: string
  /** The user and group that it runs as. */
  readonly user: { readonly uid: number; readonly gid: number }
  readonly hasEntityId: boolean
  /** The modules that run, such as `res_pjsip.so`. */
  readonly modules: ReadonlySet<string>
  readonly transports: readonly Transport[]
  /** Without what follows a slash, and cut off after 51 bytes, as the console shows them. */
  readonly endpoints: readonly string[]
  readonly identifies: readonly Identify[]
  /**
   * The ways in which it finds the endpoint of a request, in its order: `ip`, `username`,
   * `anonymous`.
   */
  readonly identifiers: readonly string[]
}

export interface Outcome {
  /** Null if the program could not start, or took too long. */
  readonly code: number | null
  readonly isLate: boolean
  readonly output: string
}

/** Runs a program. Ctrl-C does not reach it, so that no step is done by half. */
export function execute(program: string, args: readonly string[], maxMs: number): Promise<Outcome> {
  return new Promise((resolve) => {
    const child = spawn(program, args, {
      stdio: ['ignore', 'pipe', 'pipe'],
      detached: true,
      timeout: maxMs,
      killSignal: 'SIGKILL',
    })
    let output = ''
    for (const stream of [child.stdout, child.stderr]) {
      stream.setEncoding('latin1').on('data', (part: string) => (output += part))
    }
    child.on('error', ({ message }) => resolve({ code: null, isLate: false, output: message }))
    child.on('close', (code) =>
      resolve({ code, isLate: child.killed, output: stripVTControlCharacters(output) }),
    )
  })
}

/** The answer to a command of the console. */
export async function asterisk(command: string, maxMs: number = answerMaxMs): Promise<string> {
  const { code, isLate, output } = await execute('asterisk', ['-rx', command], maxMs)
  if (code === 0) return output
  if (output === 'spawn asterisk ENOENT') {
    throw new CommandError(
      'the program asterisk is not in PATH: install Asterisk first, and run this command as root',
    )
  }
  throw new CommandError(
    isLate
      ? `Asterisk runs, but its console does not answer "${command}": restart Asterisk`
      : `Asterisk must run, and this command needs root. ${output.trim()}`,
  )
}

/** `firstMaxMs` is the time for the first answer, which needs no work. */
export async function survey(firstMaxMs?: number): Promise<Survey> {
  const settings = await asterisk('core show settings', firstMaxMs)
  const setting = (name: string): string | undefined =>
    new RegExp(`${name}: +(.+)`).exec(settings)?.[1]?.trim()
  // An Asterisk that starts has only some of its modules.
  await asterisk('core waitfullybooted')
  const rows = async (command: string, row: RegExp): Promise<string[][]> =>
    [...(await asterisk(command)).matchAll(row)].map(([, ...cells]) => cells)
  const [modules, transports, endpoints, identifies, identifiers] = await Promise.all([
    rows('module show', /^(\S+\.so) .* \d+ +Running\b/gm),
    rows(
      'pjsip show transports',
      /^ *Transport: +(.+?) +(\w+) +\d+ +\d+ +\[?([^\s\]]+)\]?:(\d+)/gm,
    ),
    rows('pjsip list endpoints', /^ Endpoint: {2}([^</\n][^/\n]{0,50})/gm),
    rows('pjsip show identifies', /^ Identify: +([^<\n].*)\/(.*)((?:\n +Match: .*)*)/gm),
    rows('pjsip show identifiers', /^(\w+) *$/gm),
  ])
  const directory = setting('Configuration directory') ?? '/etc/asterisk'
  // Asterisk writes its PID file after it has given up the rights of root.
  const { uid, gid } = lstatSync(setting('PID file') ?? '', { throwIfNoEntry: false }) ??
    statSync(directory, { throwIfNoEntry: false }) ?? { uid: -1, gid: -1 }
  return {
    directory,
    user: { uid, gid },
    moduleDirectory: setting('Module directory') ?? '/usr/lib/asterisk/modules',
    logDirectory: setting('Log directory') ?? '/var/log/asterisk',
    hasEntityId: setting('Entity ID') !== '00:00:00:00:00:00',
    modules: new Set(modules.flat()),
    transports: transports.map(([name = '', protocol = '', host = '', port]) => ({
      name,
      protocol,
      host,
      port: Number(port),
    })),
    endpoints: endpoints.flat().map((name) => name.trim()),
    identifies: identifies.map(([name = '', endpoint = '', matches = '']) => ({
      name,
      endpoint: endpoint.trim(),
      matches: matches.match(/(?<=Match: )\S+/g) ?? [],
    })),
    identifiers: identifiers.flat(),
  }
}

/** The name of an endpoint as `Survey` has it. */
export const shownName = (endpoint: string): string =>
  endpoint.split('/')[0]!.slice(0, nameMaxBytes).trim()

/** Whether the true name can be longer than this one. */
export const isCut = (shown: string): boolean => shown.length === nameMaxBytes

/** An extension of the dialplan. */
export interface Extension {
  readonly name: string
  readonly hint: string | undefined
  /** The application of each priority. */
  readonly applications: ReadonlyMap<number, string>
}

/** The extensions of a context, without those of its includes. */
export async function extensionsOf(context: string): Promise<Extension[]> {
  const listing = await asterisk(`dialplan show ${context}`)
  return [...listing.matchAll(/^ {2}'(.+?)'[^\n]*?=>(.*(?:\n {3}.*)*)/gm)].map(
    ([, name = '', lines = '']) => ({
      name,
      hint: /^ *hint: (.*?) *\[[^[]*$/m.exec(lines)?.[1],
      applications: new Map(
        [...lines.matchAll(/^ *(?:\[\S+\] *)?(\d+)\. (\w+)\(/gm)].map(([, number, name = '']) => [
          Number(number),
          name,
        ]),
      ),
    }),
  )
}

/**
 * The feature code of a context of FreePBX, and its extension. Administrators can change the code.
 */
export function featureOf(
  extensions: readonly Extension[],
): readonly [code: string, extension: Extension] | undefined {
  const patterns = extensions
    .filter(({ name }) => /^_[\d*#]+X?\.$/.test(name))
    .sort((a, b) => a.name.length - b.name.length)
  const extension = patterns.find(({ applications }) => applications.has(1))
  return extension && [extension.name.replaceAll(/[_X.]/g, ''), extension]
}
