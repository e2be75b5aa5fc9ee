/** Loads and opens LevelDB. */
import type { ClassicLevel } from 'classic-level'

/**
 * Opens a LevelDB, and creates it if it is missing. The native module is loaded only here, so that programs without a data directory do not
 * need it.
 */
export async function openLevel<Value>(directory: string, valueEncoding: 'json' | 'buffer'): Promise<ClassicLevel<string, Value>> {
  // In a program that was built as one file, the class is only in the default export.
  const { default: classicLevel } = await import('classic-level')
  const level = new classicLevel.ClassicLevel<string, Value>(directory, { valueEncoding })
  await level.open()
  return level
}
