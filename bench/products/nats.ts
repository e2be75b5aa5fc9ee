import { runDaemon, type Product } from './product.ts'

const program = '/usr/sbin/nats-server'
const port = 4222

/** A key-value bucket of JetStream, in memory. */
export const nats: Product = {
  encryption: 'TLS',
  keeper: 'one server',
  files: { [program]: 'nats-server' },
  packages: ['nats'],
  takesBursts: true,
  reportsDeath: false,
  serve(place) {
    const { certificate, key } = place.tls
    const tls = ['--tls', '--tlscert', certificate, '--tlskey', key]
    return runDaemon(place, port, program, [
      '-a',
      place.address,
      '-p',
      `${port}`,
      '-js',
      '-sd',
      place.directory,
      ...tls,
    ])
  },
  async join({ server, tls }, seen) {
    const { connect, StorageType } = await import('nats')
    const connection = await connect({
      servers: `${server}:${port}`,
      tls: { caFile: tls.certificate },
    })
    const bucket = await connection
      .jetstream()
      .views.kv('state', { history: 1, storage: StorageType.Memory })
    const watcher = await bucket.watch()
    void (async () => {
      for await (const entry of watcher) seen(entry.key, entry.string())
    })()
    return (key, value) => void bucket.put(key, value)
  },
}
