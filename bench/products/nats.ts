import { packageVersionOf, programVersionOf, runDaemon, type Product } from './product.ts'

const executable = '/usr/sbin/nats-server'
const port = 4222

/**
 * Benchmark adapter for NATS, using an in-memory JetStream key-value bucket. A bucket has no write
 * of several keys, but the client pipelines the puts of a burst.
 */
export const nats: Product = {
  encryption: 'TLS',
  storedBy: 'one server',
  files: { [executable]: 'nats-server' },
  packages: ['@nats-io/transport-node', '@nats-io/kv'],
  supportsBursts: true,
  reportsFailure: false,
  describeVersion: () =>
    `NATS JetStream ${programVersionOf(executable)} with nats.js ${packageVersionOf('@nats-io/transport-node')}`,

  serve(participant) {
    const { certificate, key } = participant.tls
    const tls = `--tls --tlscert ${certificate} --tlskey ${key}`
    const args = `-a ${participant.address} -p ${port} -js -sd ${participant.directory} ${tls}`
    return runDaemon(participant, port, executable, args.split(' '))
  },

  async join({ server, tls }, onValue) {
    const { connect } = await import('@nats-io/transport-node')
    const { Kvm } = await import('@nats-io/kv')
    const connection = await connect({
      servers: `${server}:${port}`,
      tls: { caFile: tls.certificate },
      // Otherwise the client captures a stack trace for every put.
      noAsyncTraces: true,
    })
    const bucket = await new Kvm(connection).create('state', { history: 1, storage: 'memory' })

    const watcher = await bucket.watch()
    void (async () => {
      for await (const entry of watcher) onValue(entry.key, entry.string())
    })()

    return (key, value) => void bucket.put(key, value)
  },
}
