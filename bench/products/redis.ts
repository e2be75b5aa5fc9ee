import { runDaemon, type Product } from './product.ts'

const program = '/usr/bin/redis-server'
const port = 6379

/** State in a hash, and changes by publish and subscribe. */
export const redis: Product = {
  encryption: 'TLS',
  keeper: 'one server',
  files: { [program]: 'redis-server' },
  packages: ['@redis/client'],
  takesBursts: true,
  reportsDeath: false,
  serve(place) {
    const { certificate, key } = place.tls
    const tls = [
      '--tls-port',
      `${port}`,
      '--port',
      '0',
      '--tls-cert-file',
      certificate,
      '--tls-key-file',
      key,
      '--tls-auth-clients',
      'no',
    ]
    const memoryOnly = ['--save', '', '--appendonly', 'no']
    const args = [
      ...tls,
      '--tls-ca-cert-file',
      certificate,
      ...memoryOnly,
      '--bind',
      place.address,
      '--protected-mode',
      'no',
    ]
    return runDaemon(place, port, program, args)
  },
  async join({ server }, seen) {
    const { createClient } = await import('@redis/client')
    const client = createClient({ url: `rediss://${server}:${port}` })
    const subscriber = client.duplicate()
    await Promise.all([client.connect(), subscriber.connect()])
    await subscriber.subscribe('changes', (message: string) => {
      const [key = '', value] = message.split(' ')
      seen(key, value)
    })
    for (const [key, value] of Object.entries<string>(await client.hGetAll('state'))) {
      seen(key, value)
    }
    return (key, value) => {
      void client.hSet('state', key, value)
      void client.publish('changes', `${key} ${value}`)
    }
  },
}
