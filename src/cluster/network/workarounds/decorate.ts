/**
 * A view of an object with other implementations of some members. The object is unchanged. libp2p
 * passes its parts to each other as interfaces, and a decorator can take the place of one.
 */
export function decorate<Target extends object>(
  target: Target,
  overrides: Partial<Target>,
): Target {
  return new Proxy(target, {
    get(_, key) {
      const name = key as keyof Target
      if (Object.hasOwn(overrides, name)) return overrides[name]

      // A method must run on the object itself, or it cannot read its private fields.
      const member = target[name]
      const isMethod = typeof member === 'function' && !Object.hasOwn(target, name)
      return isMethod ? member.bind(target) : member
    },
  })
}
