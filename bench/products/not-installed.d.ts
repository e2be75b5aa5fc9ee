/**
 * Fallback module declarations that let `npm run check` pass when the packages of
 * `bench/package.json` are not installed. TypeScript uses a wildcard declaration only if it cannot
 * find the package, so CI, which installs them, checks against the real types.
 */
declare module '@automerge/*'
declare module '@msgpack/*'
declare module '@nats-io/*'
declare module '@redis/*'
declare module '@y/*'
declare module 'y-websocket*'
