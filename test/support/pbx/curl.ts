import type { PbxServer } from './server.ts'

/** Returns what Asterisk's `CURL()` gets from the node, with the token that the dialplan has. */
export async function curlInDialplan(server: PbxServer, path: string): Promise<string> {
  const token = (await server.run('cat /etc/lampfield/dialplan.token')).trim()
  const url = `http://asterisk:${encodeURIComponent(token)}@127.0.0.1:8090${path}`
  return server.manager.get(`CURL(${url})`)
}
