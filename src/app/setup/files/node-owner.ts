import { spawnSync } from 'node:child_process'
import { existsSync, statSync } from 'node:fs'
import type { FilePermissions } from './disk.ts'

/**
 * Returns the user that the node runs as, which is the owner of the data directory. If the
 * directory does not exist yet, falls back to the `lampfield` service user, and then to the current
 * user (ID -1).
 */
export function findNodeOwner(dataDirectory: string): Pick<FilePermissions, 'uid' | 'gid'> {
  if (existsSync(dataDirectory)) return statSync(dataDirectory)
  const [uid, gid] = ['-u', '-g'].map((flag) =>
    Number.parseInt(spawnSync('id', [flag, 'lampfield'], { encoding: 'utf8' }).stdout, 10),
  )
  return uid! >= 0 && gid! >= 0 ? { uid: uid!, gid: gid! } : { uid: -1, gid: -1 }
}
