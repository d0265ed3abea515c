// Values as bytes. What JSON can say is JSON. Anything else that structured clone carries has a form of its own:
//
//     01 · length of the text u32 · text · bytes
//
// The text is JSON and the bytes are those of its binary values, one behind the other. No JSON text begins with 01, so that
// older versions of this package refuse the form. In the text strings, finite numbers, booleans and null stand for
// themselves, and everything else is a list that begins with a tag: see `Slot`. Objects are numbered in the order in which
// they begin, so that a list ["ref", number] can name one that came before.
import { isBytes } from './bytes.js';
import { TrilithError } from './errors.js';
import { joined } from './flat.js';

export const MARK = 1;
export const HEADER_BYTES = 5;

export type Slot =
  | string
  | number
  | boolean
  | null
  | ['undefined']
  | ['number', 'NaN' | 'Infinity' | '-Infinity' | '-0']
  | ['bigint', string]
  | ['ref', number]
  | ['object', ...Slot[]]
  | ['array', ...Slot[]]
  /** Length, then places and what is there. */
  | ['sparse', number, ...Slot[]]
  | ['map', ...Slot[]]
  | ['set', ...Slot[]]
  | ['date', number | null]
  | ['regexp', string, string]
  | ['error', string, string, string | null, ...Slot[]]
  /** What the platform's own calls fail with. */
  | ['exception', string, string]
  /** What kind of buffer or view, and its length in bytes. */
  | ['bytes', string, number]
  | ['blob', string, number]
  | ['file', string, number, string, number];

/** Objects that are nested deeper than this may be within themselves. */
const DEPTH_SAFE = 100;

/** Whether JSON says all there is to say of a value, as far as that is told at a glance. `above` is what a deep one is in. */
const isPlain = (value: unknown, depth = 0, above?: Set<object>): boolean => {
  if (typeof value === 'string' || typeof value === 'boolean' || value === null) return true;
  if (typeof value === 'number') return Number.isFinite(value) && !Object.is(value, -0);
  if (typeof value !== 'object') return false;
  const isArray = Array.isArray(value);
  if (!isArray && Object.getPrototypeOf(value) !== Object.prototype) return false;
  const known = depth > DEPTH_SAFE ? (above ?? new Set<object>()) : undefined;
  if (known?.has(value)) return false;
  known?.add(value);
  if (isArray) {
    for (let at = 0; at < value.length; at++) if (!isPlain(value[at], depth + 1, known)) return false;
  } else {
    for (const key of Object.keys(value)) {
      const part = (value as Record<string, unknown>)[key];
      if (part !== undefined && !isPlain(part, depth + 1, known)) return false;
    }
  }
  known?.delete(value);
  return true;
};

const tagOf = (value: object): string => Object.prototype.toString.call(value).slice(8, -1);

const PLAIN_TAGS = ['Object', 'Arguments', 'Module'];

/** Whether the properties of an object are all there is to it: not with those whose class is the platform's. */
const isOfProperties = (tag: string, value: object): boolean => {
  const of = Object.getPrototypeOf(value) as object | null;
  if (PLAIN_TAGS.includes(tag) || of === null || of === Object.prototype) return true;
  for (let made = of; Object.getPrototypeOf(made) !== null; made = Object.getPrototypeOf(made) as object) {
    const { constructor } = made as { constructor: unknown };
    if (typeof constructor !== 'function' || (globalThis as Record<string, unknown>)[constructor.name] === constructor) return false;
    if (Function.prototype.toString.call(constructor).includes('[native code]')) return false;
  }
  return true;
};

/** Objects that are stored as what they are, whatever else they say of themselves. */
const BUILT_IN = ['Date', 'RegExp', 'Map', 'Set', 'ArrayBuffer', 'Error', 'DOMException', 'Blob', 'File'];

const pathOf = (path: readonly (string | number)[]): string =>
  path.map((key) => (typeof key === 'string' && /^[\p{L}_$][\p{L}\p{N}_$]*$/u.test(key) ? `.${key}` : `[${JSON.stringify(key)}]`)).join('');

class Encoder {
  /** Bytes and files, in their order. */
  readonly parts: (Uint8Array | Blob)[] = [];
  /** Whether there was anything that JSON cannot say. */
  isSpecial = false;
  readonly #numbers = new Map<object, number>();
  /** Objects that are being encoded: one that is met again is within itself. */
  readonly #open = new Set<object>();
  readonly #path: (string | number)[] = [];

  refuse(type: string): never {
    const where = this.#path.length === 0 ? '' : ` at ${pathOf(this.#path)}`;
    throw new TrilithError('invalid', `cannot store a value of type ${type}${where}`);
  }

  /** The slot of all of a value. */
  whole(value: unknown): Slot {
    const slot = this.slot(value);
    return Array.isArray(slot) && slot[0] === 'undefined' ? this.refuse('undefined') : slot;
  }

  slot(value: unknown): Slot {
    switch (typeof value) {
      case 'string':
      case 'boolean':
        return value;
      case 'number':
        if (Number.isFinite(value) && !Object.is(value, -0)) return value;
        return this.#special(['number', (Object.is(value, -0) ? '-0' : String(value)) as 'NaN']);
      case 'undefined':
        return this.#special(['undefined']);
      case 'bigint':
        return this.#special(['bigint', String(value)]);
      case 'object':
        return value === null ? null : this.#object(value);
      default:
        return this.refuse(typeof value);
    }
  }

  #special(slot: Slot): Slot {
    this.isSpecial = true;
    return slot;
  }

  #object(value: object): Slot {
    const tag = tagOf(value);
    if (['Number', 'String', 'Boolean', 'BigInt'].includes(tag)) return this.slot(value.valueOf());
    const { toJSON } = value as { toJSON?: unknown };
    if (BUILT_IN.includes(tag) || ArrayBuffer.isView(value) || typeof toJSON !== 'function') return this.#numbered(tag, value);
    // What a class says of itself, and nothing is asked of that again.
    const said: unknown = toJSON.call(value, String(this.#path.at(-1) ?? ''));
    return typeof said === 'object' && said !== null ? this.#numbered(tagOf(said), said) : this.slot(said);
  }

  #numbered(tag: string, value: object): Slot {
    const known = this.#numbers.get(value);
    if (known !== undefined) {
      this.isSpecial ||= this.#open.has(value);
      return ['ref', known];
    }
    this.#numbers.set(value, this.#numbers.size);
    this.#open.add(value);
    const slot = ArrayBuffer.isView(value) ? this.#bytes(tag, value) : this.#tagged(tag, value);
    this.#open.delete(value);
    return slot;
  }

  #tagged(tag: string, value: object): Slot {
    if (Array.isArray(value)) return this.#array(value);
    switch (tag) {
      case 'Date': {
        const time = (value as Date).getTime();
        return this.#special(['date', Number.isNaN(time) ? null : time]);
      }
      case 'RegExp':
        return this.#special(['regexp', (value as RegExp).source, (value as RegExp).flags]);
      case 'Map':
        return this.#special(['map', ...[...(value as Map<unknown, unknown>)].flatMap((pair, at) => pair.map((part) => this.#within(at, part)))]);
      case 'Set':
        return this.#special(['set', ...[...(value as Set<unknown>)].map((part, at) => this.#within(at, part))]);
      case 'ArrayBuffer':
        return this.#bytes(tag, value as ArrayBuffer);
      case 'Error':
        return this.#error(value as Error);
      case 'DOMException':
        return this.#special(['exception', (value as DOMException).name, (value as DOMException).message]);
      case 'Blob':
      case 'File':
        return this.#file(value as Blob | File);
      default:
        return this.#properties(tag, value);
    }
  }

  #within(key: string | number, value: unknown): Slot {
    this.#path.push(key);
    const slot = this.slot(value);
    this.#path.pop();
    return slot;
  }

  #array(value: readonly unknown[]): Slot {
    const places = Object.keys(value).filter((key) => String(Number(key)) === key && Number(key) < value.length);
    if (places.length === value.length) return ['array', ...value.map((part, at) => this.#within(at, part))];
    return this.#special(['sparse', value.length, ...places.flatMap((key) => [Number(key), this.#within(Number(key), value[Number(key)])])]);
  }

  #properties(tag: string, value: object): Slot {
    if (!isOfProperties(tag, value)) return this.refuse(tag);
    const kept = Object.entries(value).filter(([, part]) => part !== undefined);
    return ['object', ...kept.flatMap(([key, part]) => [key, this.#within(key, part)])];
  }

  #error(value: Error): Slot {
    const cause = 'cause' in value ? [this.#within('cause', value.cause)] : [];
    return this.#special(['error', String(value.name), String(value.message), value.stack ?? null, ...cause]);
  }

  #bytes(type: string, value: ArrayBuffer | ArrayBufferView): Slot {
    const bytes = ArrayBuffer.isView(value) ? new Uint8Array(value.buffer, value.byteOffset, value.byteLength) : new Uint8Array(value);
    this.parts.push(bytes);
    return this.#special(['bytes', type, bytes.length]);
  }

  #file(value: Blob | File): Slot {
    this.parts.push(value);
    if (!('name' in value)) return this.#special(['blob', value.type, value.size]);
    return this.#special(['file', value.type, value.size, value.name, value.lastModified]);
  }
}

/** Blobs have to be waited for; everything else is as it was when this was called. */
const read = async (parts: readonly (Uint8Array | Blob)[]): Promise<Uint8Array> => {
  const copies = parts.map((part) => (isBytes(part) ? part.slice() : part));
  try {
    return new Uint8Array(await new Blob(copies as BlobPart[]).arrayBuffer());
  } catch (cause) {
    throw new TrilithError('invalid', `cannot read a Blob or File in the value (${String(cause)})`, { cause });
  }
};

const encoded = (value: unknown, encode: (text: string) => Uint8Array): Uint8Array | Promise<Uint8Array> => {
  if (isPlain(value)) return encode(JSON.stringify(value));
  if (value === undefined) throw new TrilithError('invalid', 'cannot store undefined (use delete() to remove a key)');
  const encoder = new Encoder();
  const slot = encoder.whole(value);
  if (!encoder.isSpecial) return encode(JSON.stringify(value));
  const text = encode(JSON.stringify(slot));
  const header = new Uint8Array(HEADER_BYTES);
  header[0] = MARK;
  new DataView(header.buffer).setUint32(1, text.length, true);
  const parts = [header, text, ...encoder.parts];
  return parts.every(isBytes) ? joined(parts) : read(parts);
};

/**
 * The bytes of a value; a promise of them if it holds files.
 *
 * @throws {TrilithError} `invalid` if it holds what cannot be stored
 */
export const encodeValue = (value: unknown, encode: (text: string) => Uint8Array): Uint8Array | Promise<Uint8Array> => {
  try {
    return encoded(value, encode);
  } catch (cause) {
    if (!(cause instanceof RangeError)) throw cause;
    throw new TrilithError('invalid', `value is too large or nested too deeply (${cause.message})`, { cause });
  }
};
