/** Node.js 20 lacks `Promise.withResolvers`, which libp2p calls. Importing this file adds it. */

function withResolvers<Value>(): PromiseWithResolvers<Value> {
  const parts: Partial<PromiseWithResolvers<Value>> = {}
  parts.promise = new Promise<Value>((resolve, reject) => {
    parts.resolve = resolve
    parts.reject = reject
  })
  return parts as PromiseWithResolvers<Value>
}

if (!('withResolvers' in Promise)) Object.assign(Promise, { withResolvers })
