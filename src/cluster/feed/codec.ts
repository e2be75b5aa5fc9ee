/** The building blocks of the wire format, and the rule by which a message can grow. */
import { deflateRawSync, inflateRawSync } from 'node:zlib'
import * as decoding from 'lib0/decoding'
import * as encoding from 'lib0/encoding'
import { LampfieldError } from '../../model/error.ts'
import { partMaxBytes } from '../network/network.ts'

/** Writes and reads a value. One declaration serves both directions, so that they cannot differ. */
export interface Field<T> {
  write(to: encoding.Encoder, value: T): void
  read(from: decoding.Decoder): T
}

export interface Codec<T> {
  encode(value: T): Uint8Array
  /** Throws an `UndecodableError`. */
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

/** Runs a decoder on the data of another node, which can be anything. */
export function decodeWith<T>(decode: () => T): T {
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
  write: (to, value) => encoding.writeVarUint(to, Number(value)),
  read: (from) => decoding.readVarUint(from) === 1,
}
export const list = <T>(item: Field<T>): Field<T[]> => ({
  write(to, values) {
    encoding.writeVarUint(to, values.length)
    for (const value of values) item.write(to, value)
  },
  // A false length ends with an error at the end of the data, before it takes memory.
  read(from) {
    const values: T[] = []
    for (let left = decoding.readVarUint(from); left > 0; left -= 1) values.push(item.read(from))
    return values
  },
})
export function struct<F extends Fields>(fields: F): Field<ValuesOf<F>> {
  const all = Object.entries(fields)
  return {
    write(to, value) {
      for (const [name, field] of all) field.write(to, value[name])
    },
    read(from) {
      const value: Record<string, unknown> = {}
      for (const [name, field] of all) value[name] = field.read(from)
      return value as ValuesOf<F>
    },
  }
}

export const codec = <T>(field: Field<T>): Codec<T> => ({
  encode: (value) => encoding.encode((to) => field.write(to, value)),
  decode: (data) => decodeWith(() => field.read(decoding.createDecoder(data))),
})

/**
 * A message to which later releases have appended fields. It is no `Field`, since it ends only
 * where the data ends.
 *
 * An appended field has no presence mark, so a reader would take the next one for it. The encoder
 * therefore throws if a field is present and an earlier one is absent.
 */
export function extensibleCodec<First extends Fields, Appended extends Fields>(
  first: First,
  appended: Appended,
): Codec<ValuesOf<First> & Partial<ValuesOf<Appended>>> {
  const required: Field<Record<string, any>> = struct<Fields>(first)
  const optional = Object.entries(appended)

  return codec<any>({
    write(to, value) {
      required.write(to, value)

      let absent: string | undefined
      for (const [name, field] of optional) {
        if (value[name] === undefined) absent ??= name
        else if (absent === undefined) field.write(to, value[name])
        else throw new TypeError(`a message with the field ${name} must have ${absent} too`)
      }
    },
    read(from) {
      const value = required.read(from)
      for (const [name, field] of optional) {
        value[name] = decoding.hasContent(from) ? field.read(from) : undefined
      }
      return value
    },
  })
}

export const compress = (part: Uint8Array): Uint8Array => deflateRawSync(part, { level: 3 })

export const decompress = (part: Uint8Array): Uint8Array =>
  decodeWith(() => new Uint8Array(inflateRawSync(part, { maxOutputLength: partMaxBytes })))
