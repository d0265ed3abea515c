// Values and keys as bytes.
import { TrilithError } from './errors.js';
import { decodeValue } from './revive.js';
import { encodeValue } from './values.js';

/** How values become bytes and come back. */
export interface Codec<V> {
  encode(value: V): Uint8Array;
  /** The bytes may be kept: they are nobody else's. */
  decode(bytes: Uint8Array): V;
  /** Decoding keeps nothing of the bytes: they need not be copied for it. */
  readonly keepsNothing?: boolean;
}

/** One whose bytes may have to be waited for. */
export interface StoreCodec<V> extends Omit<Codec<V>, 'encode'> {
  encode(value: V): Uint8Array | Promise<Uint8Array>;
}

/** The value in bytes that belong to something larger. */
export const decodePart = <V>(codec: StoreCodec<V>, part: Uint8Array): V => codec.decode(codec.keepsNothing ? part : part.slice());

/** The codecs that have names. */
export type CodecName = 'json' | 'string' | 'bytes';

/** A key. Strings are their UTF-8. */
export type Key = string | Uint8Array;

/** Bytes both ways, strings as UTF-8. Stateless, so one of each is enough for a store. */
export class Text {
  readonly #encoder = new TextEncoder();
  readonly #decoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

  encode(text: string): Uint8Array {
    return this.#encoder.encode(text);
  }

  decode(bytes: Uint8Array, what: string): string {
    try {
      return this.#decoder.decode(bytes);
    } catch (cause) {
      throw new TrilithError('invalid', `${what} is not UTF-8; open the store with "bytes" to read it`, { cause });
    }
  }
}

/** A key's bytes: the caller's own, which are copied before anything waits. */
export const keyBytes = (key: Key, text: Text): Uint8Array => {
  if (typeof key === 'string') return text.encode(key);
  // The `slice` of a Buffer does not copy.
  if (key instanceof Uint8Array) return key.constructor === Uint8Array ? key : new Uint8Array(key.buffer, key.byteOffset, key.length);
  throw new TrilithError('invalid', `a key of type ${typeof key}; it is a string or a Uint8Array`);
};

const stringOf = (value: unknown): string => {
  if (typeof value === 'string') return value;
  throw new TrilithError('invalid', `a value of type ${typeof value} in a store of strings`);
};

/** The codec of this name, or the one that is given. */
export const codecOf = <V>(codec: CodecName | Codec<V>, text: Text): StoreCodec<V> => {
  const named: Record<CodecName, StoreCodec<unknown>> = {
    json: {
      encode: (value) => encodeValue(value, (given) => text.encode(given)),
      decode: (bytes) => decodeValue(bytes, (given) => text.decode(given, 'the value')),
      keepsNothing: true,
    },
    string: {
      encode: (value) => text.encode(stringOf(value)),
      decode: (bytes) => text.decode(bytes, 'the value'),
      keepsNothing: true,
    },
    bytes: {
      encode: (value) => {
        if (value instanceof Uint8Array) return value;
        throw new TrilithError('invalid', `a value of type ${typeof value} in a store of bytes`);
      },
      decode: (bytes) => bytes,
    },
  };
  if (typeof codec === 'string' && Object.hasOwn(named, codec)) return named[codec] as StoreCodec<V>;
  if (typeof codec === 'object' && typeof codec.encode === 'function' && typeof codec.decode === 'function') return codec;
  throw new TrilithError('invalid', `codec ${JSON.stringify(codec)}; it is "json", "string", "bytes" or { encode, decode }`);
};
