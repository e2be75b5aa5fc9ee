/** Feature flags that outlive the server that set them. */
import { defineChannel, type Node } from 'lampfield'

const isBoolean = (value: unknown): value is boolean => typeof value === 'boolean'
export const flags = defineChannel({ name: 'flags', value: isBoolean, lasting: true })

export function setFlag(node: Node, flag: string, isOn: boolean): Promise<void> {
  return node.set(flags, flag, isOn)
}

export function isEnabled(node: Node, flag: string): boolean {
  return node.get(flags, flag) ?? false
}
