/**
 * Returns a proxy of `target` in which some members are overridden, leaving `target` itself
 * unchanged. libp2p's components use each other through interfaces, so a proxy can stand in for one
 * of them.
 */
export function decorate<Target extends object>(
  target: Target,
  overrides: Partial<Target>,
): Target {
  return new Proxy(target, {
    get(_, key) {
      const name = key as keyof Target
      if (Object.hasOwn(overrides, name)) return overrides[name]

      // Bind methods to the target, because they cannot access its private fields through the
      // proxy.
      const member = target[name]
      const isMethod = typeof member === 'function' && !Object.hasOwn(target, name)
      return isMethod ? member.bind(target) : member
    },
  })
}
