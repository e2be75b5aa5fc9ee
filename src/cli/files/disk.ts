/**
 * Changes one file so that the change can be taken back. The caller is often root, and the
 * directory often belongs to another user, who can put a link in place of any name at any moment.
 * So links are resolved here and not by the kernel, the directory is held open, and no step follows
 * a link or writes into a file that existed before.
 */
import { spawnSync } from 'node:child_process'
import {
  accessSync,
  closeSync,
  constants,
  existsSync,
  fchmodSync,
  fchownSync,
  fstatSync,
  linkSync,
  lstatSync,
  mkdirSync,
  openSync,
  readFileSync,
  readlinkSync,
  renameSync,
  rmdirSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import { basename, dirname, join, resolve } from 'node:path'
import { isBug } from '../../cluster/telemetry.ts'

/**
 * The content of a file with one character for each byte, since people write names in any encoding.
 * Undefined if there is no such file.
 */
export type Content = string | undefined

/** An ID of -1 leaves the file to the caller. */
export interface Rights {
  readonly uid: number
  readonly gid: number
  readonly mode: number
}

export interface FileChange {
  readonly file: string
  readonly before: Content
  readonly after: Content
  /** The rights of a file with a secret. Any other file keeps its attributes. */
  readonly secret?: Rights | undefined
  /** A new file gets the attributes of this one. Default: everyone can read it. */
  readonly model?: string | undefined
  /** A user who can have chosen the path, as with an `#include`. */
  readonly namedBy?: number | undefined
  /** The earlier file stays beside the new one, with this ending. */
  readonly keptAs?: string | undefined
}

/** A change on the disk. One of the two must be called. */
export interface Step {
  /** Brings back the earlier file itself, with all its attributes. */
  undo(): void
  commit(): void
}

/** As in Linux. */
const linksMax = 40
const { O_DIRECTORY, O_NOFOLLOW, O_NONBLOCK, O_RDONLY, W_OK } = constants
const hasProc = existsSync('/proc/self/fdinfo')

const causes: Readonly<Record<string, string>> = {
  EROFS: 'its file system is read-only',
  EACCES: 'this requires root',
  EPERM: 'it is immutable',
}

/** Why a change cannot be made. It writes nothing. */
export function refusalOf(change: FileChange): string | undefined {
  try {
    const { path, users } = locate(change)
    let entry = path
    while (!existsSync(dirname(entry))) entry = dirname(entry)
    inDirectory(entry, users, (name, directory) => {
      accessSync(dirname(name), W_OK)
      if (lstatSync(name, { throwIfNoEntry: false })?.isFile() !== true) return
      const isMounted = withOpen(name, O_NOFOLLOW, (file) => mountOf(file) !== mountOf(directory))
      if (isMounted) throw new Error('it is mounted as a single file')
      if (process.getuid?.() === 0) accessSync(name, W_OK)
    })
    return undefined
  } catch (error) {
    const { code = '', message } = error as NodeJS.ErrnoException
    return causes[code] ?? message
  }
}

/**
 * Replaces, creates or deletes a file in one step, and adds to `steps` what it has done, also if it
 * throws.
 */
export function perform(change: FileChange, steps: Step[]): void {
  const { path, users } = locate(change)
  const { file, before, after, secret, model, keptAs } = change
  makeDirectory(dirname(path), users, steps)
  const at = (act: (name: string) => void): void => inDirectory(path, users, act)
  at((name) => {
    if (after === undefined) return renameSync(name, hidden(name, 'old'))
    const next = hidden(name, 'new')
    try {
      if (before === undefined) {
        if (model === undefined || secret !== undefined) {
          create(next, after, secret ?? { uid: -1, gid: -1, mode: 0o644 })
        } else withOpen(model, 0, (like) => create(next, after, like))
      } else {
        withOpen(name, O_NOFOLLOW, (old) => {
          // The plan can also have read another file, through a link that is gone now.
          if (readFileSync(old, 'latin1') !== before) {
            throw new Error(`${file} has changed meanwhile`)
          }
          create(next, after, secret ?? old)
        })
        keep(name, hidden(name, 'old'))
      }
      renameSync(next, name)
    } finally {
      rmSync(next, { force: true })
    }
  })
  // A file that is deleted no longer shows who owns it.
  const later = (act: (name: string) => void) => (): void => inDirectory(path, [], act)
  if (before === undefined) {
    steps.push({ undo: later((name) => rmSync(name, { force: true })), commit: () => {} })
  } else {
    steps.push({
      undo: later((name) => renameSync(hidden(name, 'old'), name)),
      commit: later((name) =>
        keptAs === undefined
          ? rmSync(hidden(name, 'old'))
          : renameSync(hidden(name, 'old'), name + keptAs),
      ),
    })
  }
}

/** Adds bits to the mode of a directory. */
export function widenDirectory(directory: string, bits: number): void {
  const { path, users } = locate({ file: directory, after: '' })
  inDirectory(join(path, 'any'), users, (_, descriptor) =>
    fchmodSync(descriptor, fstatSync(descriptor).mode | bits),
  )
}

/**
 * The path without links, and the other users who have a say in where it leads. A link that is
 * deleted is not followed.
 */
function locate({ file, after, namedBy }: Pick<FileChange, 'file' | 'after' | 'namedBy'>): {
  path: string
  users: number[]
} {
  const look = (name: string) => lstatSync(name, { bigint: true, throwIfNoEntry: false })
  const rest = resolve(file).split('/')
  const owners: number[] = []
  let path = '/'
  for (let part = rest.shift(); part !== undefined; part = rest.shift()) {
    path = join(path, part)
    const link = look(path)
    if (link?.isSymbolicLink() !== true || (rest.length === 0 && after === undefined)) continue
    const target = readlinkSync(path)
    const again = look(path)
    if (again?.ino !== link.ino || again.ctimeNs !== link.ctimeNs) {
      throw new Error(`${path} has changed meanwhile`)
    }
    if (owners.push(Number(link.uid)) > linksMax) throw new Error('its links form a loop')
    rest.unshift(...target.split('/'))
    path = target.startsWith('/') ? '/' : dirname(path)
  }
  return {
    path,
    users: [...owners, namedBy ?? 0].filter((user) => user !== 0 && user !== process.getuid?.()),
  }
}

/**
 * Acts on a path without links, by a name that stays in its directory. Each of `users` must own the
 * directory or the file.
 */
function inDirectory(
  path: string,
  users: readonly number[],
  act: (name: string, directory: number) => void,
): void {
  withOpen(dirname(path), O_DIRECTORY, (directory) => {
    const held = hasProc ? `/proc/self/fd/${directory}` : dirname(path)
    if (hasProc && readlinkSync(held) !== dirname(path)) {
      throw new Error(`${dirname(path)} has changed meanwhile`)
    }
    const name = join(held, basename(path))
    const owners = [fstatSync(directory).uid, lstatSync(name, { throwIfNoEntry: false })?.uid]
    const user = users.find((each) => !owners.includes(each))
    if (user !== undefined) {
      throw new Error(
        `a link or an #include of the user with ID ${user} leads to ${path}, which that user does not own`,
      )
    }
    try {
      act(name, directory)
    } catch (error) {
      throw Object.assign(error as Error, {
        message: (error as Error).message.replaceAll(held, dirname(path)),
      })
    }
  })
}

function makeDirectory(path: string, users: readonly number[], steps: Step[]): void {
  if (existsSync(path)) return
  makeDirectory(dirname(path), users, steps)
  inDirectory(path, users, (name) => mkdirSync(name))
  steps.push({ undo: () => inDirectory(path, [], (name) => rmdirSync(name)), commit: () => {} })
  // Whatever the umask is, all users must reach the files that they have rights for.
  widenDirectory(path, 0o011)
}

/** `like` is an open file whose attributes the new one gets, or its rights. */
function create(name: string, content: string, like: number | Rights): void {
  rmSync(name, { force: true })
  const file = openSync(name, 'wx', 0o600)
  try {
    // Node.js has no call for access control lists and security labels. Without GNU cp, the file
    // gets only owner and mode.
    if (typeof like === 'number' && hasProc) {
      const args = [
        '--attributes-only',
        '--preserve=all',
        '--dereference',
        '/proc/self/fd/3',
        '/proc/self/fd/4',
      ]
      spawnSync('cp', args, { stdio: ['ignore', 'ignore', 'ignore', like, file] })
    }
    const { uid, gid, mode } = typeof like === 'number' ? fstatSync(like) : like
    if (process.getuid?.() === 0) fchownSync(file, uid, gid)
    fchmodSync(file, mode & 0o777)
    writeFileSync(file, content, { encoding: 'latin1', flush: true })
  } finally {
    closeSync(file)
  }
}

/**
 * Gives a file a second name. On a file system without hard links, it lacks the first one for a
 * moment.
 */
function keep(name: string, second: string): void {
  rmSync(second, { force: true })
  try {
    linkSync(name, second)
  } catch (error) {
    if (isBug(error)) throw error
    renameSync(name, second)
  }
}

/** No wildcard of an #include matches a hidden file. */
const hidden = (name: string, ending: string): string =>
  join(dirname(name), `.${basename(name)}.${ending}`)

const mountOf = (file: number): string | undefined =>
  hasProc ? /^mnt_id:.*/m.exec(readFileSync(`/proc/self/fdinfo/${file}`, 'utf8'))?.[0] : undefined

function withOpen<Result>(
  path: string,
  flags: number,
  use: (descriptor: number) => Result,
): Result {
  // A named pipe would block.
  const descriptor = openSync(path, O_RDONLY | O_NONBLOCK | flags)
  try {
    return use(descriptor)
  } finally {
    closeSync(descriptor)
  }
}

/** Whether all users can read a file, or its reader cannot. */
export function lacksRights(file: string, reader: Rights): boolean {
  const { uid, gid, mode } = statSync(file)
  const isOpenToAll = (mode & 0o007) !== 0
  const isOwner = reader.uid === -1 || uid === reader.uid
  const readsAsGroup = gid === reader.gid && (mode & 0o040) !== 0
  return isOpenToAll || !(isOwner || readsAsGroup)
}
