/**
 * Building blocks for the binary messages that nodes exchange (defined in messages.ts): field
 * types, structs and compression.
 */
import { deflateRawSync, inflateRawSync } from 'node:zlib'
import * as decoding from 'lib0/decoding'
import * as encoding from 'lib0/encoding'
import { LampfieldError } from '../model/error.ts'
import { maxPartBytes } from '../network/network.ts'

/** Encoder and decoder for one type of value. Declaring both together keeps them consistent. */
export interface Field<T> {
  write(encoder: encoding.Encoder, value: T): void
  read(decoder: decoding.Decoder): T
}

export interface Codec<T> {
  encode(value: T): Uint8Array
  /** Decodes a message, and throws an `UndecodableError` if the data is malformed. */
  decode(data: Uint8Array): T
}

export type ValueOf<F> = F extends Field<infer T> | Codec<infer T> ? T : never
type Fields = Record<string, Field<any>>
type ValuesOf<F> = { [Name in keyof F]: ValueOf<F[Name]> }

export class UndecodableError extends LampfieldError {
  constructor(cause: unknown) {
    super('peer-unreachable', 'its message cannot be decoded', { cause })
  }
}

/**
 * Runs a decoder on data from another node. Any exception becomes an `UndecodableError`, so that
 * callers can distinguish malformed input from a bug.
 */
export function decodeUntrusted<T>(decode: () => T): T {
  try {
    return decode()
  } catch (cause) {
    throw new UndecodableError(cause)
  }
}

export const text: Field<string> = { write: encoding.writeVarString, read: decoding.readVarString }
export const uint: Field<number> = { write: encoding.writeVarUint, read: decoding.readVarUint }
export const bytes: Field<Uint8Array> = {
  write: encoding.writeVarUint8Array,
  read: decoding.readVarUint8Array,
}
export const flag: Field<boolean> = {
  write: (encoder, value) => encoding.writeVarUint(encoder, Number(value)),
  read: (decoder) => decoding.readVarUint(decoder) === 1,
}
export const list = <T>(item: Field<T>): Field<T[]> => ({
  write(encoder, values) {
    encoding.writeVarUint(encoder, values.length)
    for (const value of values) item.write(encoder, value)
  },
  // The list's length comes from the network and may be bogus. Growing the array item by item,
  // instead of preallocating it, makes decoding fail at the end of the data before much memory is
  // used.
  read(decoder) {
    const values: T[] = []
    for (let remaining = decoding.readVarUint(decoder); remaining > 0; remaining -= 1) {
      values.push(item.read(decoder))
    }
    return values
  },
})
export function struct<F extends Fields>(fields: F): Field<ValuesOf<F>> {
  const fieldEntries = Object.entries(fields)
  return {
    write(encoder, value) {
      for (const [name, field] of fieldEntries) field.write(encoder, value[name])
    },
    read(decoder) {
      const value: Record<string, unknown> = {}
      for (const [name, field] of fieldEntries) value[name] = field.read(decoder)
      return value as ValuesOf<F>
    },
  }
}

export const codec = <T>(field: Field<T>): Codec<T> => ({
  encode: (value) => encoding.encode((encoder) => field.write(encoder, value)),
  decode: (data) => decodeUntrusted(() => field.read(decoding.createDecoder(data))),
})

/** The last field of a message, if the sender may leave it out. */
export const trailing = <T>(field: Field<T>): Field<T | undefined> => ({
  write: (encoder, value) => (value === undefined ? undefined : field.write(encoder, value)),
  read: (decoder) => (decoding.hasContent(decoder) ? field.read(decoder) : undefined),
})

export const compress = (part: Uint8Array): Uint8Array => deflateRawSync(part, { level: 3 })

export const decompress = (part: Uint8Array): Uint8Array =>
  decodeUntrusted(() => new Uint8Array(inflateRawSync(part, { maxOutputLength: maxPartBytes })))
