/**
 * Saves the compiled code of a child process for the next one, if `NODE_COMPILE_CACHE` is set.
 * Node.js does that when a process exits, but tests end most of their children with SIGKILL.
 */
import { flushCompileCache } from 'node:module'

flushCompileCache()
