// Encodes commands in RESP.
import { TextEncoder } from '../platform/builtins.js';
import { TrilithError } from '../store/errors.js';

/** An argument of a command. Strings are sent as UTF-8, and numbers in decimal. */
export type Argument = string | number | bigint | Uint8Array;

const INITIAL_BYTES = 4096;
/** A larger buffer is given away with its commands. */
const MAX_KEPT_BYTES = 256 << 10;
/** Shorter strings are copied in a loop, which is faster than a call of `TextEncoder`. */
const SHORT_STRING = 32;
/** ASCII needs no array of its own, as its length in bytes is known. */
const NOT_ASCII = /[\u0080-\uffff]/;

const utf8 = new TextEncoder();

const wordOf = (argument: unknown, index: number): string | Uint8Array => {
  if (typeof argument === 'string') return NOT_ASCII.test(argument) ? utf8.encode(argument) : argument;
  if (typeof argument === 'number' || typeof argument === 'bigint') return String(argument);
  // Not `instanceof`: test environments have several realms.
  if (ArrayBuffer.isView(argument)) return new Uint8Array(argument.buffer, argument.byteOffset, argument.byteLength);
  const kind = argument === null ? 'null' : Array.isArray(argument) ? 'an array' : typeof argument;
  throw new TrilithError('invalid', `argument ${index} of the command must be a string, a number or a Uint8Array, but is ${kind}`);
};

/** The commands that have not been sent yet. */
export class RequestBuffer {
  #bytes = new Uint8Array(INITIAL_BYTES);
  #length = 0;

  get isEmpty(): boolean {
    return this.#length === 0;
  }

  /** Adds a command whole, or throws. */
  add(command: readonly Argument[]): void {
    const words = command.map(wordOf);
    // No header is longer than 16 bytes.
    this.#reserve(words.reduce((sum, word) => sum + word.length + 18, 16));
    this.#line(`*${words.length}`);
    for (const word of words) {
      this.#line(`$${word.length}`);
      this.#line(word);
    }
  }

  /** Removes and returns all of them. */
  take(): Uint8Array<ArrayBuffer> {
    const taken = this.#bytes.subarray(0, this.#length);
    this.#length = 0;
    if (this.#bytes.length <= MAX_KEPT_BYTES) return taken.slice();
    this.#bytes = new Uint8Array(INITIAL_BYTES);
    return taken;
  }

  #reserve(more: number): void {
    if (this.#length + more <= this.#bytes.length) return;
    const grown = new Uint8Array(Math.max(this.#length + more, 2 * this.#bytes.length));
    grown.set(this.#bytes.subarray(0, this.#length));
    this.#bytes = grown;
  }

  #line(word: string | Uint8Array): void {
    const [bytes, start] = [this.#bytes, this.#length];
    if (typeof word !== 'string') bytes.set(word, start);
    else if (word.length > SHORT_STRING) utf8.encodeInto(word, bytes.subarray(start, start + word.length));
    else for (let index = 0; index < word.length; index++) bytes[start + index] = word.charCodeAt(index);
    this.#length += word.length + 2;
    bytes[this.#length - 2] = 13;
    bytes[this.#length - 1] = 10;
  }
}
