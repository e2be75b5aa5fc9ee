import type { AsteriskSettings } from '../../../src/pbx/bridge/settings.ts'
import type { NodeOptions } from '../../../src/pbx/node.ts'
import type { VirtualCluster } from '../../../src/testing/virtual-cluster.ts'
import { startVirtualCluster } from '../virtual-cluster.ts'
import type { ScriptedAsteriskOptions } from './scripted-asterisk.ts'
import { VirtualSite } from './virtual-site.ts'

/**
 * Starts two servers in virtual time, and lets their bridges catch up and join. Their counts of
 * `refresh` requests begin after that.
 */
export async function startSitePair(
  options?: NodeOptions,
  settings?: Partial<AsteriskSettings>,
  asteriskOptions?: ScriptedAsteriskOptions,
): Promise<[VirtualCluster, VirtualSite, VirtualSite]> {
  const [cluster, first, second] = await startVirtualCluster(2, options)
  for (const server of [first, second]) await server.stop()

  const sites = [
    new VirtualSite(first, settings, asteriskOptions),
    new VirtualSite(second, settings, asteriskOptions),
  ] as const
  for (const site of sites) {
    await site.asterisk.start()
    await site.startNode()
  }
  await cluster.pass(10_000)
  for (const { asterisk } of sites) {
    Object.assign(asterisk.refreshes, { 'asterisk-devicestate': 0, 'asterisk-mwi': 0 })
  }
  return [cluster, ...sites]
}
