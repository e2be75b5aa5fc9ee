/** Typed events, with the interface of `EventTarget`. */
import { aFunction, aSignal, assertArgumentType } from '../model/arguments.ts'
import { onAbort } from './environment.ts'

/** An event as listeners get it. */
export interface NodeEvent<Detail> {
  readonly type: string
  readonly detail: Detail
}

export interface ListenerOptions {
  /** Removes the listener. */
  readonly signal?: AbortSignal | undefined
  /** Default false. */
  readonly once?: boolean
}

interface Registration {
  readonly listener: (event: NodeEvent<any>) => void
  readonly once: boolean
  /** Only events of this channel. */
  readonly channel: string | undefined
  readonly removed: AbortController
}

/**
 * Has the methods of an `EventTarget`, with typed events. Node's own class needs more time to
 * deliver an event than a Lampfield node needs to process a change.
 */
export class TypedEventTarget<Events extends object> {
  /** Each list is replaced and never changed, so that listeners can come and go during an event. */
  readonly #registrations = new Map<keyof Events, readonly Registration[]>()

  /**
   * Calls the listener for each event of this name, until it is removed or the signal is aborted.
   */
  addEventListener<Name extends keyof Events & string>(
    name: Name,
    listener: (event: NodeEvent<Events[Name]>) => void,
    options: ListenerOptions = {},
  ): void {
    this.listen(name, listener, options)
  }

  removeEventListener<Name extends keyof Events & string>(
    name: Name,
    listener: (event: NodeEvent<any>) => void,
  ): void {
    this.#remove(name, (registration) => registration.listener === listener)
  }

  /** @internal Adds a listener, for the events of one channel if it is given. */
  protected listen<Name extends keyof Events & string>(
    name: Name,
    listener: (event: NodeEvent<any>) => void,
    { signal, once = false }: ListenerOptions,
    channel?: string,
  ): void {
    assertArgumentType('a listener', listener, aFunction)
    if (signal) assertArgumentType('the option signal of addEventListener', signal, aSignal)
    const existing = this.#registrations.get(name) ?? []
    if (
      signal?.aborted === true ||
      existing.some((other) => other.listener === listener && other.channel === channel)
    ) {
      return
    }
    const removed = new AbortController()
    const registration = { listener, once, channel, removed }
    this.#registrations.set(name, [...existing, registration])
    onAbort(signal, removed.signal, () => this.#remove(name, (other) => other === registration))
  }

  /** @internal */
  protected hasListeners(name: keyof Events): boolean {
    return (this.#registrations.get(name)?.length ?? 0) > 0
  }

  /**
   * @internal An error in a listener ends the process, as with each uncaught error, but the other
   * listeners are called first.
   */
  protected emit<Name extends keyof Events & string>(name: Name, detail: Events[Name]): void {
    for (const registration of this.#registrations.get(name) ?? []) {
      const { listener, once, channel, removed } = registration
      if (channel !== undefined && (detail as { readonly channel?: string }).channel !== channel) {
        continue
      }
      // An earlier listener of this event can have removed it.
      if (removed.signal.aborted) continue

      if (once) this.#remove(name, (other) => other === registration)
      try {
        listener({ type: name, detail })
      } catch (error) {
        queueMicrotask(() => {
          throw error
        })
      }
    }
  }

  #remove(name: keyof Events, shouldRemove: (registration: Registration) => boolean): void {
    const registrations = this.#registrations.get(name) ?? []
    for (const registration of registrations) {
      if (shouldRemove(registration)) registration.removed.abort()
    }
    const remaining = registrations.filter((registration) => !registration.removed.signal.aborted)
    this.#registrations.set(name, remaining)
  }
}
