/**
 * Reports dialplans whose requests are refused. Asterisk's `CURL()` ignores the HTTP status, so a
 * dialplan without the token would otherwise route calls wrongly and leave no trace.
 */
import type { IncomingMessage } from 'node:http'
import { join } from 'node:path'
import type { Clock } from '../../engine/basics/clock.ts'
import type { Log } from '../../engine/basics/log.ts'
import type { Symptom } from '../../engine/model/condition.ts'
import { RestartFile } from '../../pbx/bridge/storage/restart-file.ts'

/** A dialplan that has been removed never succeeds, so its refusal is forgotten after this time. */
const forgetAfterMs = 3_600_000

/** Anyone can send requests without a token, so only this many kinds are tracked. */
const maxKinds = 20

export class RefusedDialplans {
  /**
   * The time of the latest refusal for each kind of request, such as `GET /where` or
   * `GET /db/desk`. The kinds are tracked separately, so that a dialplan that works does not hide one
   * that fails.
   */
  readonly #refusedAt = new Map<string, number>()

  /** Passes the age of each refusal to the next process, because a restart repairs no dialplan. */
  readonly #file: RestartFile<readonly (readonly [kind: string, ageMs: number])[]>

  constructor(
    private readonly clock: Clock,
    dataDirectory: string,
    log: Log,
  ) {
    this.#file = new RestartFile({
      path: join(dataDirectory, 'refused-dialplans'),
      describeFailure: () => 'the alarm for a refused dialplan will not outlast the restart',
      log,
    })
  }

  async restore(): Promise<void> {
    await this.#file.consume((refusals) => {
      for (const [kind, ageMs] of refusals) this.#refusedAt.set(kind, this.clock.now() - ageMs)
    })
  }

  async save(): Promise<void> {
    const now = this.clock.now()
    const refusals = [...this.#refusedAt].map(([kind, at]) => [kind, now - at] as const)
    if (refusals.length > 0) await this.#file.save(refusals)
  }

  record({ headers, method, url = '' }: IncomingMessage, outcome: 'allowed' | 'refused'): void {
    const isFromAsterisk = headers['user-agent']?.startsWith('asterisk-libcurl-agent') === true
    const route = /^\/(db\/[\w-]{1,40}|(where|db|api)\b)/.exec(url)?.[0]
    if (!isFromAsterisk || route === undefined) return

    // A pickup and a call use the same route, but each has a dialplan of its own.
    const kind = `${method} ${route}${/[?&]ringing=/.test(url) ? '?ringing' : ''}`
    this.#refusedAt.delete(kind)
    if (outcome === 'refused') this.#refusedAt.set(kind, this.clock.now())

    const [oldest] = this.#refusedAt.keys()
    if (this.#refusedAt.size > maxKinds) this.#refusedAt.delete(oldest!)
  }

  *symptoms(): Generator<Symptom> {
    const requests = [...this.#refusedAt]
      .filter(([, refusedAt]) => this.clock.now() - refusedAt < forgetAfterMs)
      .map(([request]) => request)
    if (requests.length === 0) return

    yield {
      kind: 'dialplan-refused',
      message: `CURL() in the dialplan is refused, because it does not send the right HTTP token (${requests.join(', ')}).`,
    }
  }
}
