/**
 * The base class through which `Node` emits events to the application: a typed event emitter with
 * DOM-style `addEventListener` and `removeEventListener` methods.
 */
import { aFunction, aSignal, assertArgumentType } from '../model/arguments.ts'
import { onAbort } from './environment.ts'

/**
 * The object passed to an event listener. `type` is the event name, and `detail` holds the event's
 * data.
 */
export interface NodeEvent<Detail> {
  readonly type: string
  readonly detail: Detail
}

/** Options for `addEventListener`. */
export interface ListenerOptions {
  /** Removes the listener when the signal is aborted. */
  readonly signal?: AbortSignal | undefined
  /** Whether to remove the listener after its first call. Default: `false`. */
  readonly once?: boolean | undefined
}

interface Registration {
  readonly listener: (event: NodeEvent<any>) => void
  readonly once: boolean
  /** If set, the listener only receives events for this channel. */
  readonly channel: string | undefined
  readonly removed: AbortController
}

/**
 * An event emitter with typed versions of the `EventTarget` listener methods. Node.js's own
 * `EventTarget` is avoided: it takes longer to deliver an event than Lampfield takes to process a
 * change.
 */
export class TypedEventTarget<Events extends object> {
  /**
   * Listeners by event name. The arrays are copied on write, so that listeners can be added and
   * removed while an event is being delivered.
   */
  readonly #registrations = new Map<keyof Events, readonly Registration[]>()

  /**
   * Calls `listener` for each event with this name, until the listener is removed or
   * `options.signal` is aborted.
   */
  addEventListener<Name extends keyof Events & string>(
    name: Name,
    listener: (event: NodeEvent<Events[Name]>) => void,
    options: ListenerOptions = {},
  ): void {
    this.listen(name, listener, options)
  }

  /** Removes a listener that was added with `addEventListener`. */
  removeEventListener<Name extends keyof Events & string>(
    name: Name,
    listener: (event: NodeEvent<any>) => void,
  ): void {
    this.#remove(name, (registration) => registration.listener === listener)
  }

  /**
   * @internal Adds a listener. If `channel` is set, the listener only receives that channel's
   * events.
   */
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
   * @internal Calls the listeners of an event. If a listener throws, the remaining listeners still
   * run, and the error is then rethrown as an uncaught exception, which normally crashes the
   * process.
   */
  protected emit<Name extends keyof Events & string>(name: Name, detail: Events[Name]): void {
    for (const registration of this.#registrations.get(name) ?? []) {
      const { listener, once, channel, removed } = registration
      if (channel !== undefined && (detail as { readonly channel?: string }).channel !== channel) {
        continue
      }
      // Skip a listener that an earlier listener removed during this same event.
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
