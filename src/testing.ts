/**
 * For the tests of programs that use Lampfield: whole clusters in virtual time. It needs no test
 * runner.
 *
 * @packageDocumentation
 */

export { entityIdOf, VirtualCluster, type VirtualServer } from './testing/virtual-cluster.ts'
export { seededRandom, VirtualClock } from './testing/virtual-clock.ts'
export type { VirtualLan } from './testing/virtual-lan.ts'
export type { LineOptions, VirtualLine } from './testing/virtual-line.ts'
export { assertReducerLaws } from './testing/reducer-laws.ts'
