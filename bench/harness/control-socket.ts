import { once } from 'node:events'
import { connect } from 'node:net'
import { hasCode } from './processes.ts'

/** The socket's file is no sign of readiness: it exists a moment before the daemon listens. */
export async function acceptsConnections(socketPath: string): Promise<boolean> {
  const socket = connect(socketPath)
  try {
    await once(socket, 'connect')
    return true
  } catch (error) {
    if (hasCode(error, 'ENOENT', 'ECONNREFUSED')) return false
    throw error
  } finally {
    socket.destroy()
  }
}
