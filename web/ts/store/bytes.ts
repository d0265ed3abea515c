/** Like `instanceof Uint8Array`, but for any realm: in jsdom, a `Buffer` and the result of `TextEncoder` belong to another. */
export const isBytes = (value: unknown): value is Uint8Array =>
  value instanceof Uint8Array || (ArrayBuffer.isView(value) && (value as Uint8Array)[Symbol.toStringTag] === 'Uint8Array');
