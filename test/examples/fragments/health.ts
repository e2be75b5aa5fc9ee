/** Reports the health of a node. */
import type { Node } from 'lampfield'

export function problemsOf(node: Node): string[] {
  return node
    .conditions()
    .filter(({ severity }) => severity !== 'note')
    .map(({ message, remedy }) => `${message} ${remedy}`)
}
