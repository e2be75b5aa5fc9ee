/**
 * Replaces the clocks, timers, sockets and network interfaces of Node.js for the whole process, so
 * that unmodified code runs on emulated hosts. A call belongs to the host whose task is running.
 */
import dgram from 'node:dgram'
import { syncBuiltinESMExports } from 'node:module'
import net from 'node:net'
import os from 'node:os'
import timers from 'node:timers/promises'
import { EmulatedHost, TcpServer, TcpSocket, UdpSocket } from './lan.ts'
import type { Processor, Scheduler } from './scheduler.ts'

type Callback = (...args: unknown[]) => void

/** Call this before loading the code to emulate, because a module may keep what it finds. */
export function replaceNodeApis(scheduler: Scheduler): void {
  replaceClocks(scheduler)
  replaceTimers(scheduler)
  replaceNetwork(scheduler)
  syncBuiltinESMExports()
}

function replaceClocks(scheduler: Scheduler): void {
  const epochMs = Date.now()
  // The clock advances within a task, or a ping would include the work that came before it.
  performance.now = () => scheduler.now + scheduler.readElapsedMs()
  Date.now = () => Math.floor(epochMs + performance.now())
}

class Timer {
  /** Counts the starts and cancellations, each of which makes the scheduled event stale. */
  #serial = 0

  constructor(
    private readonly processor: Processor,
    private readonly delayMs: number,
    private readonly callback: () => void,
  ) {
    this.refresh()
  }

  refresh(): this {
    this.close()
    const serial = this.#serial
    const fire = (): void => {
      if (serial === this.#serial) this.callback()
    }

    const { scheduler } = this.processor
    // An immediate waits only for the tasks that are already queued.
    const elapsedMs = this.delayMs === 0 ? 0 : scheduler.readElapsedMs()
    scheduler.after(elapsedMs + this.delayMs, () => {
      if (serial === this.#serial) this.processor.enqueue(fire)
    })
    return this
  }

  close(): void {
    this.#serial += 1
  }

  ref(): this {
    return this
  }

  unref(): this {
    return this
  }
}

function replaceTimers(scheduler: Scheduler): void {
  const start = (delayMs: number, callback: () => void): Timer =>
    new Timer(scheduler.current!, delayMs, callback)
  const clear = (timer: Timer | undefined): void => timer?.close()

  Object.assign(globalThis, {
    setImmediate: (callback: Callback, ...args: unknown[]) => start(0, () => callback(...args)),
    setTimeout: (callback: Callback, delayMs = 1, ...args: unknown[]) =>
      start(Math.max(1, delayMs), () => callback(...args)),
    setInterval(callback: Callback, delayMs = 1, ...args: unknown[]) {
      const timer = start(Math.max(1, delayMs), () => {
        timer.refresh()
        callback(...args)
      })
      return timer
    },
    clearImmediate: clear,
    clearTimeout: clear,
    clearInterval: clear,
  })

  Object.assign(timers, {
    setImmediate: (value: unknown) => new Promise((resolve) => setImmediate(resolve, value)),
    setTimeout: (delayMs: number, value: unknown, { signal }: { signal?: AbortSignal } = {}) =>
      new Promise((resolve, reject) => {
        signal?.throwIfAborted()
        const onAbort = (): void => reject(signal!.reason)
        signal?.addEventListener('abort', onAbort)

        setTimeout(() => {
          signal?.removeEventListener('abort', onAbort)
          resolve(value)
        }, delayMs)
      }),
  })

  AbortSignal.timeout = (delayMs) => {
    const controller = new AbortController()
    setTimeout(() => controller.abort(new DOMException('timed out', 'TimeoutError')), delayMs)
    return controller.signal
  }
}

function replaceNetwork(scheduler: Scheduler): void {
  const currentHost = (): EmulatedHost => {
    if (scheduler.current instanceof EmulatedHost) return scheduler.current
    throw new Error('only a task of an emulated host can use the network')
  }

  Object.assign(net, {
    connect({ host, port, timeout = 0 }: { host: string; port: number; timeout?: number }) {
      const socket = new TcpSocket(currentHost(), host, port)
      socket.setTimeout(timeout)
      return socket.connect()
    },
    createServer: (_options: unknown, onConnection: Callback) =>
      new TcpServer(currentHost()).on('connection', onConnection),
  })

  Object.assign(dgram, {
    createSocket: ({ type }: { type: string }) => new UdpSocket(currentHost(), type),
  })

  os.networkInterfaces = () => ({
    // A getter, because all hosts share the modules, and libp2p caches this object for a while.
    get eth0(): os.NetworkInterfaceInfo[] {
      const { address } = currentHost()
      const subnet = { netmask: '255.255.255.0', cidr: `${address}/24` }
      return [{ address, ...subnet, family: 'IPv4', mac: '02:00:00:00:00:01', internal: false }]
    },
  })
}
