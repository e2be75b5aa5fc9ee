/**
 * These patterns let `npm run check` pass without the packages of `bench/package.json`. TypeScript
 * uses a pattern only where it finds no package, so CI, which installs them, checks the real types.
 */
declare module '@automerge/*'
declare module '@msgpack/*'
declare module '@redis/*'
declare module 'nats*'
declare module 'y-websocket*'
