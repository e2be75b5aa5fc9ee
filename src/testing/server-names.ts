/**
 * Validates the names with which a test injects faults. A fault under a wrong name would hit no
 * server, and the test would pass without it. An unknown name is valid, because its server can be
 * added later.
 */
import { invalidArgument } from '../engine/model/error.ts'

/** Matches the names that `VirtualCluster.add` gives to servers. */
const defaultNamePattern = /^server\d+$/

/** @internal */
export class ServerNames {
  readonly #servers = new Set<string>()
  /** The name of each server, by the `name` option of its node. */
  readonly #serversByNodeName = new Map<string, string>()
  /** The names that the test has used before they were known. */
  readonly #unknownNames = new Set<string>()

  /** Registers a server. Throws if the test has already used the node's name for a fault. */
  add(server: string, nodeName: string): void {
    this.#servers.add(server)
    this.#serversByNodeName.set(nodeName, server)
    if (this.#unknownNames.has(nodeName)) this.validate(nodeName)
  }

  /** Throws `invalid-argument` unless each value can be the name of a server. */
  validate(...names: readonly unknown[]): void {
    for (const name of names) {
      if (typeof name !== 'string') {
        throw invalidArgument("pass the name of a server, such as server.name or 'server1'")
      }
      if (this.#servers.has(name) || defaultNamePattern.test(name)) continue

      const server = this.#serversByNodeName.get(name)
      if (server !== undefined) {
        throw invalidArgument(`${name} is the name of a node: give the hub its server, '${server}'`)
      }
      this.#unknownNames.add(name)
    }
  }

  /** Like `validate`, for an argument that lists names. */
  validateList(names: unknown): void {
    if (!Array.isArray(names)) {
      throw invalidArgument("pass an array of server names, such as ['server1']")
    }
    this.validate(...names)
  }
}
