import type { NetworkHandlers } from '../../src/engine/network/network.ts'

/** Handlers that ignore everything, for tests that start a `Network` without a node. */
export const idleHandlers: NetworkHandlers = {
  onMessage: () => false,
  onRequest: () => [],
  onConnect() {},
  onDisconnect() {},
  onDiscover() {},
  onGreeting() {},
  onData() {},
  onUnused() {},
  onObstacle() {},
  onObserved() {},
}
