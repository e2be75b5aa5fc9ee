/** The command `backup`, which copies the data directory without stopping the node. */
import { existsSync, realpathSync, statSync } from 'node:fs'
import { dirname, join, sep } from 'node:path'
import { messageOf } from '../../../engine/model/error.ts'
import { readDataDirectory } from '../../daemon/configuration/configuration.ts'
import { CommandError } from '../../user-io/command-error.ts'
import { printWarning } from '../../user-io/terminal.ts'
import { command, type Command } from '../command.ts'
import { configFlag } from './installation.ts'

export const backupCommand: Command = command({
  usage: 'backup <directory>',
  scope: 'local',
  summary: 'Copy the data directory of the node',
  help: 'Copies the data directory to a new directory, whether or not the node is running. The copy has the shared values, the mailbox counts, and the Custom: states that were set through this node. Keep it secret, because it can contain the cluster key.',
  options: configFlag,
  examples: ['backup /var/backups/lampfield-data'],
  async run({ args: [target], options, terminal }) {
    const dataDirectory = readDataDirectory(options, terminal.env)
    if (!existsSync(join(dataDirectory, 'store'))) {
      throw new CommandError(
        `no node's data can be read in ${dataDirectory}: run this as root, or give the right --data-dir`,
      )
    }
    if (existsSync(target)) {
      throw new CommandError(`${target} exists, and is never overwritten: give another name`)
    }
    if (isInside(target, dataDirectory)) {
      throw new CommandError(
        `${target} is inside the data directory: give a path outside ${dataDirectory}`,
      )
    }

    const { copyDataDirectory } = await import('./on-demand.ts')
    await copyDataDirectory(dataDirectory, target).catch((cause: unknown) => {
      throw new CommandError(`no backup was made: ${messageOf(cause)}`, { cause })
    })

    if (statSync(target).uid !== statSync(dataDirectory).uid) {
      printWarning(
        terminal,
        `${target} has another owner than ${dataDirectory}: after a restore, give the files to the user of the node`,
      )
    }
  },
})

/** Returns whether a path, which need not exist, is below a directory. Follows symbolic links. */
function isInside(path: string, directory: string): boolean {
  if (existsSync(path)) return (realpathSync(path) + sep).startsWith(realpathSync(directory) + sep)

  const parent = dirname(path)
  return parent !== path && isInside(parent, directory)
}
