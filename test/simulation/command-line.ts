/** Parses the command lines of `npm run simulate`, with `--help` and one-line errors. */
import { Command, InvalidArgumentError } from 'commander'

/**
 * Creates the parser for the arguments that follow `npm run ${script}`. A wrong command line exits
 * with 2, so that it cannot be mistaken for a failed history, which exits with 1.
 */
export function createCommand(script: string, description: string): Command {
  return new Command(`npm run ${script}`)
    .description(description)
    .showHelpAfterError(`"npm run ${script} --help" lists the options.`)
    .exitOverride(({ exitCode }) => process.exit(exitCode === 0 ? 0 : 2))
}

export function parseWholeNumber(text: string): number {
  if (!/^\d+$/.test(text)) throw new InvalidArgumentError('It must be a whole number.')
  return Number(text)
}
