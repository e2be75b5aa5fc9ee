/**
 * Names an old Node.js as the cause, before the first missing feature fails with a misleading error.
 * The library's entry points import this file first. It tests a feature instead of the version,
 * because Bun has the features but reports an older version of Node.js.
 */
if (!('getOrInsert' in Map.prototype)) {
  throw new Error(`Lampfield needs Node.js 26 or later, but this is ${process.versions.node}`)
}
