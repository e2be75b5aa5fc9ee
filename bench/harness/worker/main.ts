/**
 * Entry point of a worker process, which runs one instance of the product being benchmarked. It
 * executes the commands that its `Host` sends over IPC.
 */
import { commands, type Commands } from './commands.ts'

export interface Request {
  readonly id: number
  readonly command: keyof Commands
  readonly args: readonly unknown[]
}

export type Response =
  | { readonly id: number; readonly result: unknown }
  | { readonly id: number; readonly error: string }

async function respond({ id, command, args }: Request): Promise<Response> {
  const run = commands[command] as (...args: readonly unknown[]) => unknown
  try {
    return { id, result: await run(...args) }
  } catch (error) {
    return { id, error: `${command}: ${String(error)}` }
  }
}

process.on('message', (request: Request) => {
  void respond(request).then((response) => process.send!(response))
})
process.on('disconnect', () => process.exit())
