/** Loads the native LevelDB module (`classic-level`) on demand, and opens a database with it. */
import type { ClassicLevel } from 'classic-level'
import { LampfieldError } from '../../model/error.ts'

/**
 * Opens a LevelDB database, creating it if needed. The native module is imported lazily, so that
 * applications without a data directory do not need it.
 */
export async function openLevel<Value>(
  directory: string,
  valueEncoding: 'utf8' | 'buffer',
): Promise<ClassicLevel<string, Value>> {
  // Use the default export, because a single-file bundle does not expose the class as a named
  // export.
  const { default: classicLevel } = await import('classic-level').catch((cause: Error) => {
    const message = `the package classic-level, which a data directory needs, cannot be loaded (${cause.message.trim().split('\n')[0]})`
    const remedy =
      'It is a native module: leave it out of a bundle (esbuild: --external:classic-level), and install it beside the bundle'
    throw new LampfieldError('data-directory-unusable', `${message}. ${remedy}`, { cause })
  })
  const level = new classicLevel.ClassicLevel<string, Value>(directory, { valueEncoding })
  await level.open()
  return level
}
