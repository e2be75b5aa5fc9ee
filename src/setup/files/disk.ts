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
export type FileContent = string | undefined

/** An ID of -1 leaves the file to the caller. */
export interface FilePermissions {
  readonly uid: number
  readonly gid: number
  readonly mode: number
}

export interface FileChange {
  readonly file: string
  readonly before: FileContent
  readonly after: FileContent
  /** The rights of a file with a secret. Any other file keeps its attributes. */
  readonly secretPermissions?: FilePermissions | undefined
  /** A new file gets the attributes of this one. Default: everyone can read it. */
  readonly templateFile?: string | undefined
  /** A user who can have chosen the path, as with an `#include`. */
  readonly pathChosenByUid?: number | undefined
  /** The earlier file stays beside the new one, with this ending. */
  readonly backupSuffix?: string | undefined
}

/** A change on the disk. One of the two must be called. */
export interface UndoableStep {
  /** Brings back the earlier file itself, with all its attributes. */
  undo(): void
  commit(): void
}

/** As in Linux. */
const maxSymlinks = 40
const { O_DIRECTORY, O_NOFOLLOW, O_NONBLOCK, O_RDONLY, W_OK } = constants
const hasProc = existsSync('/proc/self/fdinfo')

const reasonByErrorCode: Readonly<Record<string, string>> = {
  EROFS: 'its file system is read-only',
  EACCES: 'this requires root',
  EPERM: 'it is immutable',
}

/** Why a change cannot be made. It writes nothing. */
export function changeErrorMessage(change: FileChange): string | undefined {
  try {
    const { path, requiredOwners } = resolveSymlinks(change)
    let topmostEntry = path
    while (!existsSync(dirname(topmostEntry))) topmostEntry = dirname(topmostEntry)
    withPinnedDirectory(topmostEntry, requiredOwners, (name, directory) => {
      accessSync(dirname(name), W_OK)
      if (lstatSync(name, { throwIfNoEntry: false })?.isFile() !== true) return
      const isMounted = withOpenFile(
        name,
        O_NOFOLLOW,
        (file) => mountIdOf(file) !== mountIdOf(directory),
      )
      if (isMounted) throw new Error('it is mounted as a single file')
      if (process.getuid?.() === 0) accessSync(name, W_OK)
    })
    return undefined
  } catch (error) {
    const { code = '', message } = error as NodeJS.ErrnoException
    return reasonByErrorCode[code] ?? message
  }
}

/**
 * Replaces, creates or deletes a file in one step, and adds to `steps` what it has done, also if it
 * throws.
 */
export function applyChange(change: FileChange, steps: UndoableStep[]): void {
  const { path, requiredOwners } = resolveSymlinks(change)
  const { file, before, after, secretPermissions, templateFile, backupSuffix } = change
  makeDirectory(dirname(path), requiredOwners, steps)
  const inTargetDirectory = (action: (name: string) => void): void =>
    withPinnedDirectory(path, requiredOwners, action)
  inTargetDirectory((name) => {
    if (after === undefined) return renameSync(name, hiddenSiblingOf(name, 'old'))
    const temporaryPath = hiddenSiblingOf(name, 'new')
    try {
      if (before === undefined) {
        if (templateFile === undefined || secretPermissions !== undefined) {
          createFile(temporaryPath, after, secretPermissions ?? { uid: -1, gid: -1, mode: 0o644 })
        } else {
          withOpenFile(templateFile, 0, (templateDescriptor) =>
            createFile(temporaryPath, after, templateDescriptor),
          )
        }
      } else {
        withOpenFile(name, O_NOFOLLOW, (oldDescriptor) => {
          // The plan can also have read another file, through a link that is gone now.
          if (readFileSync(oldDescriptor, 'latin1') !== before) {
            throw new Error(`${file} has changed meanwhile`)
          }
          createFile(temporaryPath, after, secretPermissions ?? oldDescriptor)
        })
        createBackupLink(name, hiddenSiblingOf(name, 'old'))
      }
      renameSync(temporaryPath, name)
    } finally {
      rmSync(temporaryPath, { force: true })
    }
  })
  // A file that is deleted no longer shows who owns it.
  const deferInDirectory = (action: (name: string) => void) => (): void =>
    withPinnedDirectory(path, [], action)
  if (before === undefined) {
    steps.push({
      undo: deferInDirectory((name) => rmSync(name, { force: true })),
      commit: () => {},
    })
  } else {
    steps.push({
      undo: deferInDirectory((name) => renameSync(hiddenSiblingOf(name, 'old'), name)),
      commit: deferInDirectory((name) =>
        backupSuffix === undefined
          ? rmSync(hiddenSiblingOf(name, 'old'))
          : renameSync(hiddenSiblingOf(name, 'old'), name + backupSuffix),
      ),
    })
  }
}

/** Adds bits to the mode of a directory. */
export function addDirectoryModeBits(directory: string, bits: number): void {
  const { path, requiredOwners } = resolveSymlinks({ file: directory, after: '' })
  withPinnedDirectory(join(path, 'any'), requiredOwners, (_, descriptor) =>
    fchmodSync(descriptor, fstatSync(descriptor).mode | bits),
  )
}

/**
 * The path without links, and the other users who have a say in where it leads. A link that is
 * deleted is not followed.
 */
function resolveSymlinks({
  file,
  after,
  pathChosenByUid,
}: Pick<FileChange, 'file' | 'after' | 'pathChosenByUid'>): {
  path: string
  requiredOwners: number[]
} {
  const lstatIfExists = (name: string) => lstatSync(name, { bigint: true, throwIfNoEntry: false })
  const remainingSegments = resolve(file).split('/')
  const linkOwners: number[] = []
  let path = '/'
  for (
    let segment = remainingSegments.shift();
    segment !== undefined;
    segment = remainingSegments.shift()
  ) {
    path = join(path, segment)
    const link = lstatIfExists(path)
    if (
      link?.isSymbolicLink() !== true ||
      (remainingSegments.length === 0 && after === undefined)
    ) {
      continue
    }
    const target = readlinkSync(path)
    const recheckedLink = lstatIfExists(path)
    if (recheckedLink?.ino !== link.ino || recheckedLink.ctimeNs !== link.ctimeNs) {
      throw new Error(`${path} has changed meanwhile`)
    }
    if (linkOwners.push(Number(link.uid)) > maxSymlinks) throw new Error('its links form a loop')
    remainingSegments.unshift(...target.split('/'))
    path = target.startsWith('/') ? '/' : dirname(path)
  }
  return {
    path,
    requiredOwners: [...linkOwners, pathChosenByUid ?? 0].filter(
      (user) => user !== 0 && user !== process.getuid?.(),
    ),
  }
}

/**
 * Acts on a path without links, by a name that stays in its directory. Each of `users` must own the
 * directory or the file.
 */
function withPinnedDirectory(
  path: string,
  requiredOwners: readonly number[],
  action: (name: string, directory: number) => void,
): void {
  withOpenFile(dirname(path), O_DIRECTORY, (directory) => {
    const pinnedPath = hasProc ? `/proc/self/fd/${directory}` : dirname(path)
    if (hasProc && readlinkSync(pinnedPath) !== dirname(path)) {
      throw new Error(`${dirname(path)} has changed meanwhile`)
    }
    const name = join(pinnedPath, basename(path))
    const owners = [fstatSync(directory).uid, lstatSync(name, { throwIfNoEntry: false })?.uid]
    const nonOwner = requiredOwners.find((uid) => !owners.includes(uid))
    if (nonOwner !== undefined) {
      throw new Error(
        `a link or an #include of the user with ID ${nonOwner} leads to ${path}, which that user does not own`,
      )
    }
    try {
      action(name, directory)
    } catch (error) {
      throw Object.assign(error as Error, {
        message: (error as Error).message.replaceAll(pinnedPath, dirname(path)),
      })
    }
  })
}

function makeDirectory(
  path: string,
  requiredOwners: readonly number[],
  steps: UndoableStep[],
): void {
  if (existsSync(path)) return
  makeDirectory(dirname(path), requiredOwners, steps)
  withPinnedDirectory(path, requiredOwners, (name) => mkdirSync(name))
  steps.push({
    undo: () => withPinnedDirectory(path, [], (name) => rmdirSync(name)),
    commit: () => {},
  })
  // Whatever the umask is, all users must reach the files that they have rights for.
  addDirectoryModeBits(path, 0o011)
}

/** `like` is an open file whose attributes the new one gets, or its rights. */
function createFile(
  name: string,
  content: string,
  attributeSource: number | FilePermissions,
): void {
  rmSync(name, { force: true })
  const descriptor = openSync(name, 'wx', 0o600)
  try {
    // Node.js has no call for access control lists and security labels. Without GNU cp, the file
    // gets only owner and mode.
    if (typeof attributeSource === 'number' && hasProc) {
      const args = [
        '--attributes-only',
        '--preserve=all',
        '--dereference',
        '/proc/self/fd/3',
        '/proc/self/fd/4',
      ]
      spawnSync('cp', args, { stdio: ['ignore', 'ignore', 'ignore', attributeSource, descriptor] })
    }
    const { uid, gid, mode } =
      typeof attributeSource === 'number' ? fstatSync(attributeSource) : attributeSource
    if (process.getuid?.() === 0) fchownSync(descriptor, uid, gid)
    fchmodSync(descriptor, mode & 0o777)
    writeFileSync(descriptor, content, { encoding: 'latin1', flush: true })
  } finally {
    closeSync(descriptor)
  }
}

/**
 * Gives a file a second name. On a file system without hard links, it lacks the first one for a
 * moment.
 */
function createBackupLink(name: string, backupPath: string): void {
  rmSync(backupPath, { force: true })
  try {
    linkSync(name, backupPath)
  } catch (error) {
    if (isBug(error)) throw error
    renameSync(name, backupPath)
  }
}

/** No wildcard of an #include matches a hidden file. */
const hiddenSiblingOf = (name: string, suffix: string): string =>
  join(dirname(name), `.${basename(name)}.${suffix}`)

const mountIdOf = (descriptor: number): string | undefined =>
  hasProc
    ? /^mnt_id:.*/m.exec(readFileSync(`/proc/self/fdinfo/${descriptor}`, 'utf8'))?.[0]
    : undefined

function withOpenFile<Result>(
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
export function hasWrongPermissions(file: string, reader: FilePermissions): boolean {
  const { uid, gid, mode } = statSync(file)
  const isOpenToAll = (mode & 0o007) !== 0
  const isOwner = reader.uid === -1 || uid === reader.uid
  const readsAsGroup = gid === reader.gid && (mode & 0o040) !== 0
  return isOpenToAll || !(isOwner || readsAsGroup)
}
