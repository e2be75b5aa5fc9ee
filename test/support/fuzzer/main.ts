/**
 * The fuzzer of a running daemon. It sends well-formed packets with odd field values, and prints as
 * JSON how often the daemon reacted on each port. `engine/libp2p/fuzzing.system.test.ts` runs it inside the
 * hosts of a `Lan`.
 *
 * Arguments: the seed, the duration in seconds, and the ports by name.
 */
import { networkInterfaces } from 'node:os'
import { sleep } from '../wait.ts'
import { Choices, type PortFuzzer } from './choices.ts'
import { fuzzHttp } from './http.ts'
import { fuzzMdns } from './mdns.ts'
import { fuzzSip } from './sip.ts'
import { fuzzTcp } from './tcp.ts'

const daemonHost = '10.77.0.1'
const packetsPerSecond = 25
/** The time for the dials and probes that follow the last packet. */
const aftermathMs = 3000

const { lo: _, ...interfaces } = networkInterfaces()
const ownHost = interfaces['eth0']?.[0]?.address ?? ''
if (Object.keys(interfaces).length !== 1 || !ownHost.startsWith('10.77.0.')) {
  throw new Error('the fuzzer runs only in the network namespaces of its test')
}

const factories: Record<string, (choices: Choices) => PortFuzzer | Promise<PortFuzzer>> = {
  mdns: (choices) => fuzzMdns(choices, ownHost, daemonHost),
  tcp: (choices) => fuzzTcp(choices, daemonHost),
  sip: fuzzSip,
  http: fuzzHttp,
}

const [seed, seconds, ...ports] = process.argv.slice(2)
const fuzzers = await Promise.all(
  ports.map(async (port) => factories[port]!(new Choices(Number(seed)))),
)

for (let count = 0; count < Number(seconds) * packetsPerSecond; count += 1) {
  for (const fuzzer of fuzzers) fuzzer.send()
  await sleep(1000 / packetsPerSecond)
}
await sleep(aftermathMs)

const reactionCounts = ports.map((port, index) => [port, fuzzers[index]!.reactionCount])
process.stdout.write(JSON.stringify(Object.fromEntries(reactionCounts)), () => process.exit())
