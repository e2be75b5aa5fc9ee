/**
 * Polyfills `Promise.withResolvers`, which libp2p calls and Node.js 20 lacks. Import this file for
 * its side effect.
 */

function withResolvers<Value>(): PromiseWithResolvers<Value> {
  const resolvers: Partial<PromiseWithResolvers<Value>> = {}
  resolvers.promise = new Promise<Value>((resolve, reject) => {
    resolvers.resolve = resolve
    resolvers.reject = reject
  })
  return resolvers as PromiseWithResolvers<Value>
}

if (!('withResolvers' in Promise)) Object.assign(Promise, { withResolvers })
