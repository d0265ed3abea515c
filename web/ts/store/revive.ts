// Values of their bytes, see values.ts.
import { TrilithError } from './errors.js';
import { HEADER_BYTES, MARK, type Slot } from './values.js';

const VIEW = /^(DataView|(Big)?(Int|Uint|Float)\d+(Clamped)?Array)$/;
const ERRORS = { Error, EvalError, RangeError, ReferenceError, SyntaxError, TypeError, URIError };

const unknown = (what: string): never => {
  throw new TrilithError('newer', `cannot decode value: unsupported type ${what}`);
};

class Decoder {
  readonly #bytes: Uint8Array;
  #at: number;
  /** By their numbers. */
  readonly #objects: unknown[] = [];

  constructor(bytes: Uint8Array, at: number) {
    this.#bytes = bytes;
    this.#at = at;
  }

  value(slot: Slot): unknown {
    if (!Array.isArray(slot)) return slot;
    switch (slot[0]) {
      case 'undefined':
        return undefined;
      case 'number':
        return Number(slot[1]);
      case 'bigint':
        return BigInt(slot[1]);
      case 'ref':
        return this.#objects[slot[1]];
      default:
        return this.#object(slot);
    }
  }

  /** Takes note of an object before what is in it, which may name it. */
  #note<T>(object: T): T {
    this.#objects.push(object);
    return object;
  }

  #object(slot: Exclude<Slot, string | number | boolean | null>): unknown {
    switch (slot[0]) {
      case 'object': {
        const object = this.#note({});
        this.#pairs(slot, 1, (key, value) => {
          Object.defineProperty(object, key as string, { value, configurable: true, enumerable: true, writable: true });
        });
        return object;
      }
      case 'array': {
        const array = this.#note([] as unknown[]);
        for (const part of slot.slice(1)) array.push(this.value(part as Slot));
        return array;
      }
      case 'sparse': {
        const array = this.#note(new Array<unknown>(slot[1]));
        this.#pairs(slot, 2, (at, value) => { array[at as number] = value; });
        return array;
      }
      case 'map': {
        const map = this.#note(new Map<unknown, unknown>());
        this.#pairs(slot, 1, (key, value) => map.set(key, value));
        return map;
      }
      case 'set': {
        const set = this.#note(new Set<unknown>());
        for (const part of slot.slice(1)) set.add(this.value(part as Slot));
        return set;
      }
      case 'date':
        return this.#note(new Date(slot[1] ?? NaN));
      case 'regexp':
        return this.#note(new RegExp(slot[1], slot[2]));
      case 'error':
        return this.#error(slot);
      case 'exception':
        return this.#note(new DOMException(slot[2], slot[1]));
      case 'bytes':
        return this.#note(this.#view(slot[1], slot[2]));
      case 'blob':
        return this.#note(new Blob([this.#take(slot[2])], { type: slot[1] }));
      case 'file':
        return this.#note(new File([this.#take(slot[2])], slot[3], { type: slot[1], lastModified: slot[4] }));
      default:
        return unknown(String(slot[0]));
    }
  }

  #pairs(slot: readonly unknown[], from: number, take: (key: unknown, value: unknown) => void): void {
    for (let at = from; at < slot.length; at += 2) {
      const key = this.value(slot[at] as Slot);
      take(key, this.value(slot[at + 1] as Slot));
    }
  }

  #error([, name, message, stack, ...cause]: Extract<Slot, ['error', ...unknown[]]>): Error {
    const made = Object.hasOwn(ERRORS, name) ? ERRORS[name as keyof typeof ERRORS] : Error;
    const error = this.#note(new made(message));
    const set = (key: string, value: unknown): void => {
      Object.defineProperty(error, key, { value, configurable: true, writable: true });
    };
    if (error.name !== name) set('name', name);
    set('stack', stack ?? undefined);
    for (const slot of cause) set('cause', this.value(slot));
    return error;
  }

  #take(length: number): Uint8Array<ArrayBuffer> {
    return new Uint8Array(this.#bytes.subarray(this.#at, (this.#at += length)));
  }

  #view(type: string, length: number): ArrayBuffer | ArrayBufferView {
    const { buffer } = this.#take(length);
    if (type === 'ArrayBuffer') return buffer;
    const made = VIEW.test(type) ? (globalThis as unknown as Record<string, typeof Uint8Array | undefined>)[type] : undefined;
    return made ? new made(buffer) : unknown(type);
  }
}

/** The value of these bytes, of which it keeps nothing. */
export const decodeValue = (bytes: Uint8Array, decode: (bytes: Uint8Array) => string): unknown => {
  if (bytes[0] !== MARK) return JSON.parse(decode(bytes)) as unknown;
  const length = new DataView(bytes.buffer, bytes.byteOffset).getUint32(1, true);
  const text = decode(bytes.subarray(HEADER_BYTES, HEADER_BYTES + length));
  return new Decoder(bytes, HEADER_BYTES + length).value(JSON.parse(text) as Slot);
};
