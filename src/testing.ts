/**
 * Utilities for testing applications that use Lampfield. They run whole clusters in one process and
 * in virtual time, and do not depend on a test runner.
 *
 * @packageDocumentation
 */
import './engine/basics/check-runtime.ts'

export {
  entityIdOf,
  VirtualCluster,
  type VirtualServer,
  type VirtualServers,
} from './testing/virtual-cluster.ts'
export { seededRandom, VirtualClock } from './testing/virtual-clock.ts'
export type { VirtualLan } from './testing/virtual-lan.ts'
export type { LineOptions, VirtualLine } from './testing/virtual-line.ts'
export { assertReducerLaws } from './testing/reducer-laws.ts'
