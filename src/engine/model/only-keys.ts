/**
 * For `value satisfies OnlyKeys<typeof value, Allowed>`, which fails to compile if the value has any
 * other key. TypeScript itself rejects excess keys only in an object literal.
 */
export type OnlyKeys<Value, Allowed extends PropertyKey> = {
  [Key in keyof Value]: Key extends Allowed ? Value[Key] : never
}
