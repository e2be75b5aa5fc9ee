/**
 * Sets up two sites, a head office and a branch, joined by an emulated WAN link that carries real
 * TCP connections.
 */
import { Lan } from '../../test/support/lan.ts'
import { addRouter, WanLink, type WanLinkOptions } from '../../test/support/wan-link.ts'
import { Cleanup } from './cleanup.ts'
import { NamespaceHost } from './namespace-host.ts'

const officeAddress = '10.77.0.1'

/** Time allowed for nodes to measure the round-trip time of a new WAN link. */
export const linkSettleMs = 5000

export type LinkOptions = WanLinkOptions

export interface Sites extends AsyncDisposable {
  readonly office: NamespaceHost
  readonly branch: NamespaceHost
  /** The office, the other hosts on its LAN, and then the branch. */
  readonly hosts: readonly NamespaceHost[]
  readonly link: WanLink
  /** Starts a bulk upload, like an off-site backup, that saturates the branch's uplink. */
  startBackup(): Promise<unknown>
  /** Returns a second address of the office and of the branch, whose path can fail separately. */
  addBackupPath(): readonly [office: string, branch: string]
}

/** The branch has one of the hosts, and the head office has the others. */
export async function openSites(options: LinkOptions, hostCount = 2): Promise<Sites> {
  const cleanup = new Cleanup()
  // The router takes the place of the branch on the LAN.
  const { hosts } = new Lan(cleanup, hostCount)
  const link = await WanLink.open(cleanup, addRouter(hosts), options)

  const offices = hosts
    .slice(0, -1)
    .map((host, index) => new NamespaceHost(`10.77.0.${index + 1}`, host))
  const branch = new NamespaceHost(link.address, link.host)

  return {
    office: offices[0]!,
    branch,
    hosts: [...offices, branch],
    link,
    startBackup: () => link.saturateUpload(cleanup, hosts[0]!, officeAddress),
    addBackupPath: () => link.addBackupPath(hosts[0]!),
    [Symbol.asyncDispose]: () => cleanup[Symbol.asyncDispose](),
  }
}
