/** Node.js 20 lacks `Promise.withResolvers`, which libp2p calls. Importing this file adds it. */

function withResolvers<Value>(): PromiseWithResolvers<Value> {
  const resolvers: Partial<PromiseWithResolvers<Value>> = {}
  resolvers.promise = new Promise<Value>((resolve, reject) => {
    resolvers.resolve = resolve
    resolvers.reject = reject
  })
  return resolvers as PromiseWithResolvers<Value>
}

if (!('withResolvers' in Promise)) Object.assign(Promise, { withResolvers })
