// Values and keys as bytes.
import { TextDecoder, TextEncoder } from '../platform/builtins.js';
import { isBytes } from './bytes.js';
import { TrilithError } from './errors.js';
import { decodeValue } from './revive.js';
import { encodeValue } from './values.js';

/** A custom serializer for values. Pass it to `open` as the `values` option. */
export interface Codec<V> {
  /** Serializes a value. */
  encode(value: V): Uint8Array;
  /** Deserializes a value. It may keep a reference to `bytes`, unless `keepsNothing` is set. */
  decode(bytes: Uint8Array): V;
  /** Set to `true` if `decode` keeps no reference to its argument, which saves a copy per value. */
  readonly keepsNothing?: boolean;
}

/** One whose bytes may have to be waited for. */
export interface StoreCodec<V> extends Omit<Codec<V>, 'encode'> {
  encode(value: V): Uint8Array | Promise<Uint8Array>;
}

/** The value in bytes that belong to something larger. */
export const decodePart = <V>(codec: StoreCodec<V>, part: Uint8Array): V => codec.decode(codec.keepsNothing ? part : part.slice());

/**
 * A built-in codec.
 *
 * - `'json'`: the types that structured clone supports. JSON-compatible values are stored as plain JSON.
 * - `'string'`: strings, stored as UTF-8.
 * - `'bytes'`: `Uint8Array`s, stored unchanged.
 */
export type CodecName = 'json' | 'string' | 'bytes';

/** A key of at most 65,535 bytes. Strings are encoded as UTF-8, and keys are ordered bytewise. */
export type Key = string | Uint8Array;

/** Bytes both ways, strings as UTF-8. Stateless, so one of each is enough for a store. */
export class Text {
  readonly #encoder = new TextEncoder();
  readonly #decoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

  encode(text: string): Uint8Array {
    return this.#encoder.encode(text);
  }

  decode(bytes: Uint8Array, what: 'key' | 'value'): string {
    try {
      return this.#decoder.decode(bytes);
    } catch (cause) {
      const message = `${what} is not valid UTF-8 (open the store with ${what}s: "bytes" to read it)`;
      throw new TrilithError('invalid', message, { cause });
    }
  }
}

/** A key's bytes: the caller's own, which are copied before anything waits. */
export const keyBytes = (key: Key, text: Text): Uint8Array => {
  if (typeof key === 'string') return text.encode(key);
  // The `slice` of a Buffer does not copy.
  if (isBytes(key)) return key.constructor === Uint8Array ? key : new Uint8Array(key.buffer, key.byteOffset, key.length);
  throw new TrilithError('invalid', `key must be a string or a Uint8Array, got ${typeof key}`);
};

const stringOf = (value: unknown): string => {
  if (typeof value === 'string') return value;
  throw new TrilithError('invalid', `value must be a string with values: "string", got ${typeof value}`);
};

/** The codec of this name, or the one that is given. */
export const codecOf = <V>(codec: CodecName | Codec<V>, text: Text): StoreCodec<V> => {
  const named: Record<CodecName, StoreCodec<unknown>> = {
    json: {
      encode: (value) => encodeValue(value, (given) => text.encode(given)),
      decode: (bytes) => decodeValue(bytes, (given) => text.decode(given, 'value')),
      keepsNothing: true,
    },
    string: {
      encode: (value) => text.encode(stringOf(value)),
      decode: (bytes) => text.decode(bytes, 'value'),
      keepsNothing: true,
    },
    bytes: {
      encode: (value) => {
        if (isBytes(value)) return value;
        throw new TrilithError('invalid', `value must be a Uint8Array with values: "bytes", got ${typeof value}`);
      },
      decode: (bytes) => bytes,
    },
  };
  if (typeof codec === 'string' && Object.hasOwn(named, codec)) return named[codec] as StoreCodec<V>;
  if (typeof codec === 'object' && typeof codec.encode === 'function' && typeof codec.decode === 'function') return codec;
  const choices = '"json", "string", "bytes" or { encode, decode }';
  throw new TrilithError('invalid', `values must be ${choices}, got ${JSON.stringify(codec)}`);
};
