/** Loads and opens LevelDB. */
import type { ClassicLevel } from 'classic-level'
import { LampfieldError } from '../../model/error.ts'

/**
 * Opens a LevelDB, and creates it if it is missing. The native module is loaded only here, so that
 * programs without a data directory do not need it.
 */
export async function openLevel<Value>(
  directory: string,
  valueEncoding: 'utf8' | 'buffer',
): Promise<ClassicLevel<string, Value>> {
  // In a program that was built as one file, the class is only in the default export.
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
