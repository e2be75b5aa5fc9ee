/**
 * A cluster name for nodes on loopback that no other running test file has. Nodes keep dialling a
 * killed peer, and would otherwise join the cluster of any test whose node is given the same port.
 */
export const ownClusterName: string = `test-${process.pid}`
