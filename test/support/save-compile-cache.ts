/**
 * Saves the compiled code of a child process for the next one, if `NODE_COMPILE_CACHE` is set.
 * Node.js does that when a process exits, but tests end most of their children with SIGKILL.
 */
import module from 'node:module'

// Node.js 20 has no such cache.
const { flushCompileCache } = module as { flushCompileCache?: () => void }
flushCompileCache?.()
