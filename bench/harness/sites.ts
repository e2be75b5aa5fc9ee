/** A head office and a branch behind a WAN link, with the kernel's TCP. */
import { Lan } from '../../test/support/lan.ts'
import { addRouter, WanLink, type WanLinkOptions } from '../../test/support/wan-link.ts'
import { Cleanup } from './cleanup.ts'
import { NamespaceHost } from './namespace-host.ts'

const officeAddress = '10.77.0.1'

/** Nodes have measured the round trip of a new link after this time. */
export const linkSettleMs = 5000

export type LinkOptions = WanLinkOptions

export interface Sites extends AsyncDisposable {
  readonly office: NamespaceHost
  readonly branch: NamespaceHost
  readonly link: WanLink
  /** Starts an upload that saturates the link of the branch. */
  startBackup(): Promise<unknown>
}

export async function openSites(options: LinkOptions): Promise<Sites> {
  const cleanup = new Cleanup()
  const { hosts } = new Lan(cleanup, 2)
  const link = await WanLink.open(cleanup, addRouter(hosts), options)

  return {
    office: new NamespaceHost(officeAddress, hosts[0]),
    branch: new NamespaceHost(link.address, link.host),
    link,
    startBackup: () => link.saturateUpload(cleanup, hosts[0]!, officeAddress),
    [Symbol.asyncDispose]: () => cleanup[Symbol.asyncDispose](),
  }
}
