/**
 * Changes a single file atomically and reversibly, for commands such as `lampfield asterisk setup`
 * and `lampfield join`. These often run as root in a directory that belongs to another user, who
 * can replace any name with a symlink at any moment. To prevent such symlink attacks, this module
 * resolves symlinks itself, holds the directory open while working in it, and replaces a file
 * instead of writing into it.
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
import { isBug } from '../../../engine/basics/telemetry.ts'

/**
 * A file's bytes as a Latin-1 string (one character per byte), which preserves whatever encoding
 * the file uses. Undefined means that the file does not exist.
 */
export type FileContent = string | undefined

/** Owner, group and mode of a file. An ID of -1 means the current process's user or group. */
export interface FilePermissions {
  readonly uid: number
  readonly gid: number
  readonly mode: number
}

export interface FileChange {
  readonly file: string
  readonly before: FileContent
  readonly after: FileContent
  /**
   * Owner and mode to enforce on a file that contains a secret. Without this field, an existing
   * file retains its attributes.
   */
  readonly secretPermissions?: FilePermissions | undefined
  /**
   * An existing file from which a newly created file copies its owner, mode and other attributes.
   * By default, a new file is world-readable.
   */
  readonly templateFile?: string | undefined
  /**
   * ID of a user who could have chosen the path in `file`, for example by writing an `#include`
   * line. The change is refused unless that user owns the file or its directory, so that root
   * cannot be tricked into editing someone else's file.
   */
  readonly pathChosenByUid?: number | undefined
  /**
   * If set, the replaced file is retained as a backup after the commit, under its old name plus
   * this suffix.
   */
  readonly backupSuffix?: string | undefined
}

/**
 * A change that has been made on disk but is not final yet. Either `undo` or `commit` must be
 * called.
 */
export interface UndoableStep {
  /**
   * Reverts the change. A replaced file is moved back rather than rewritten, so all its attributes
   * survive.
   */
  undo(): void
  commit(): void
}

/** Maximum number of symlinks followed in one path, the same limit as in Linux. */
const maxSymlinks = 40
const { O_DIRECTORY, O_NOFOLLOW, O_NONBLOCK, O_RDONLY, W_OK } = constants
const hasProc = existsSync('/proc/self/fdinfo')

const reasonByErrorCode: Readonly<Record<string, string>> = {
  EROFS: 'its file system is read-only',
  EACCES: 'this requires root',
  EPERM: 'it is immutable',
}

/**
 * Checks whether a change can be applied, without writing anything. Returns the reason if it
 * cannot.
 */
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
        (descriptor) => mountIdOf(descriptor) !== mountIdOf(directory),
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
 * Atomically replaces, creates or deletes a file. Each completed action is appended to `steps`, so
 * that the caller can undo partial work if this function throws.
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
          // Make sure that the file still has the content that was read when the change was
          // planned. Someone may have edited the file since, or swapped a symlink so that a
          // different file was read.
          if (readFileSync(oldDescriptor, 'latin1') !== before) {
            throw new Error(`${file} was changed by another process`)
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
  // Wraps a file operation so that it can run later, on undo or commit. The empty list of required
  // owners skips the ownership check, which could fail once the file has been deleted.
  const deferFileAction = (action: (name: string) => void) => (): void =>
    withPinnedDirectory(path, [], action)
  if (before === undefined) {
    steps.push({
      undo: deferFileAction((name) => rmSync(name, { force: true })),
      commit: () => {},
    })
  } else {
    steps.push({
      undo: deferFileAction((name) => renameSync(hiddenSiblingOf(name, 'old'), name)),
      commit: deferFileAction((name) =>
        backupSuffix === undefined
          ? rmSync(hiddenSiblingOf(name, 'old'))
          : renameSync(hiddenSiblingOf(name, 'old'), name + backupSuffix),
      ),
    })
  }
}

/** Adds permission bits to a directory, with the same protection against symlinks as for files. */
export function addDirectoryModeBits(directory: string, bits: number): void {
  const { path, requiredOwners } = resolveSymlinks({ file: directory, after: '' })
  withPinnedDirectory(join(path, 'any'), requiredOwners, (_, descriptor) =>
    fchmodSync(descriptor, fstatSync(descriptor).mode | bits),
  )
}

/**
 * Resolves the symlinks in a path. Also returns `requiredOwners`: the users, other than root and
 * the current user, who could have redirected the path, for example by owning one of the symlinks.
 * If the change deletes a symlink, that symlink is not followed.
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
      throw new Error(`${path} was changed by another process`)
    }
    if (linkOwners.push(Number(link.uid)) > maxSymlinks) {
      throw new Error('its symbolic links form a loop')
    }
    remainingSegments.unshift(...target.split('/'))
    path = target.startsWith('/') ? '/' : dirname(path)
  }
  return {
    path,
    requiredOwners: [...linkOwners, pathChosenByUid ?? 0].filter(
      (uid) => uid !== 0 && uid !== process.getuid?.(),
    ),
  }
}

/**
 * Runs `action` on a file while holding the parent directory open, so that another user cannot swap
 * the directory for a symlink. On systems with /proc, `action` receives the file's path as
 * `/proc/self/fd/N/name`.
 *
 * `path` must be free of symlinks. Throws unless every user in `requiredOwners` owns the directory
 * or the file.
 */
function withPinnedDirectory(
  path: string,
  requiredOwners: readonly number[],
  action: (name: string, directory: number) => void,
): void {
  withOpenFile(dirname(path), O_DIRECTORY, (directory) => {
    const pinnedPath = hasProc ? `/proc/self/fd/${directory}` : dirname(path)
    if (hasProc && readlinkSync(pinnedPath) !== dirname(path)) {
      throw new Error(`${dirname(path)} was changed by another process`)
    }
    const name = join(pinnedPath, basename(path))
    const owners = [fstatSync(directory).uid, lstatSync(name, { throwIfNoEntry: false })?.uid]
    const nonOwner = requiredOwners.find((uid) => !owners.includes(uid))
    if (nonOwner !== undefined) {
      throw new Error(
        `a symbolic link or an #include controlled by the user with ID ${nonOwner} leads to ${path}, which that user does not own`,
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
  // Add the search (x) permission for everyone, because a strict umask would stop other users from
  // reaching even the world-readable files in the new directory.
  addDirectoryModeBits(path, 0o011)
}

/**
 * Creates a file and flushes it to disk. `attributeSource` is either the descriptor of a file whose
 * attributes are copied, or an explicit owner and mode.
 */
function createFile(
  name: string,
  content: string,
  attributeSource: number | FilePermissions,
): void {
  rmSync(name, { force: true })
  const descriptor = openSync(name, 'wx', 0o600)
  try {
    // Use GNU cp to copy ACLs and security labels, because Node.js has no API for them. Without GNU
    // cp, only the owner and mode are copied.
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
 * Hard-links a file to `backupPath`. On a file system without hard links the file is renamed
 * instead, so its original name is briefly missing.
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

/**
 * Returns the name for a temporary or backup file next to `name`. The name starts with a dot, so
 * that no wildcard `#include` in Asterisk picks the file up.
 */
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
  // O_NONBLOCK prevents the call from hanging if the path is a named pipe.
  const descriptor = openSync(path, O_RDONLY | O_NONBLOCK | flags)
  try {
    return use(descriptor)
  } finally {
    closeSync(descriptor)
  }
}

/**
 * Whether a file that holds a secret has wrong permissions: either the file is accessible to all
 * users, or the user who needs the secret (`reader`) cannot read it.
 */
export function hasWrongPermissions(file: string, reader: FilePermissions): boolean {
  const { uid, gid, mode } = statSync(file)
  const isOpenToAll = (mode & 0o007) !== 0
  const isOwner = reader.uid === -1 || uid === reader.uid
  const readsAsGroup = gid === reader.gid && (mode & 0o040) !== 0
  return isOpenToAll || !(isOwner || readsAsGroup)
}
