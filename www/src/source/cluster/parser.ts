// An incremental parser of RESP replies with bounded memory. Maps become lists of alternating names and values.
import type { Reply } from '../source.js';
import { Refusal } from './resp.js';

const MAX_REPLY_BYTES = 128 * 2 ** 20;
/** Approximate memory of an element, besides its bytes. */
const ELEMENT_BYTES = 128;
const TOO_LARGE = 'the command ran, but its reply is too large for the console; request a smaller range, or use redis-cli';
const LINE_FEED = 10;

const decoder = new TextDecoder();
const fullLengths = new WeakMap<Uint8Array, number>();

/** The length of a string on the server, even if the parser has truncated it. */
export const fullLength = (bytes: Uint8Array): number => fullLengths.get(bytes) ?? bytes.length;

export const isTruncated = (bytes: Uint8Array): boolean => fullLengths.has(bytes);

interface Handler {
  /** Longer strings of the current reply are truncated. */
  maxStringBytes(): number;
  reply(reply: Reply | Error): void;
  /** A message that answers no command, such as the invalidation of a tracked key. */
  push(message: Reply): void;
}

export class Parser {
  readonly #handler: Handler;
  readonly #lineDecoder = new TextDecoder();
  readonly #arrays: { items: Reply[]; missing: number }[] = [];
  #line = '';
  #string: { type: string; bytes: Uint8Array; length: number; received: number } | undefined;
  /** Above the maximum, the rest of the reply is parsed but not kept. */
  #replyBytes = 0;
  #isPush = false;

  constructor(handler: Handler) {
    this.#handler = handler;
  }

  feed(chunk: Uint8Array): void {
    while (chunk.length > 0) chunk = chunk.subarray(this.#string ? this.#readString(chunk) : this.#readLine(chunk));
  }

  /** Returns the number of bytes consumed. */
  #readLine(chunk: Uint8Array): number {
    const used = chunk.indexOf(LINE_FEED) + 1 || chunk.length;
    const line = this.#line + this.#lineDecoder.decode(chunk.subarray(0, used), { stream: true });
    const isComplete = line.endsWith('\r\n');
    this.#line = isComplete ? '' : line;
    if (isComplete) this.#begin(line[0]!, line.slice(1, -2));
    return used;
  }

  /** Returns the number of bytes consumed. */
  #readString(chunk: Uint8Array): number {
    const { type, bytes, length, received } = this.#string!;
    const missing = length + 2 - received;
    if (received < bytes.length) bytes.set(chunk.subarray(0, bytes.length - received), received);
    if (chunk.length < missing) {
      this.#string!.received += chunk.length;
      return chunk.length;
    }
    this.#string = undefined;
    if (type === '!') this.#complete(new Refusal(decoder.decode(bytes)));
    // The first four bytes of a verbatim string name its format.
    else this.#complete(type === '=' ? decoder.decode(bytes).slice(4) : bytes);
    return missing;
  }

  #begin(type: string, rest: string): void {
    if (this.#arrays.length === 0) [this.#replyBytes, this.#isPush] = [0, type === '>'];
    this.#replyBytes += ELEMENT_BYTES + rest.length;
    switch (type) {
      case '+': return this.#complete(rest);
      case '-': return this.#complete(new Refusal(rest));
      case ':': return this.#complete(Number.isSafeInteger(Number(rest)) ? Number(rest) : BigInt(rest));
      case ',': return this.#complete(Number(rest.replace('inf', 'Infinity')));
      case '(': return this.#complete(BigInt(rest));
      case '#': return this.#complete(rest === 't' ? 1 : 0);
      case '_': return this.#complete(null);
      case '$': case '=': case '!': return this.#beginString(type, Number(rest));
      case '*': case '~': case '>': return this.#beginArray(Number(rest));
      case '%': return this.#beginArray(2 * Number(rest));
      default: throw new Error(`invalid RESP reply from the node: ${type}${rest.slice(0, 40)}`);
    }
  }

  #beginString(type: string, length: number): void {
    if (length < 0) return this.#complete(null);
    const kept = Math.min(length, this.#handler.maxStringBytes());
    this.#replyBytes += kept;
    const bytes = new Uint8Array(this.#replyBytes > MAX_REPLY_BYTES ? 0 : kept);
    if (kept < length) fullLengths.set(bytes, length);
    this.#string = { type, bytes, length, received: 0 };
  }

  #beginArray(length: number): void {
    if (length > 0) this.#arrays.push({ items: [], missing: length });
    else this.#complete(length < 0 ? null : []);
  }

  #complete(value: Reply | Refusal): void {
    const fits = this.#replyBytes <= MAX_REPLY_BYTES;
    const array = this.#arrays.at(-1);
    if (array) {
      if (fits) array.items.push(value instanceof Refusal ? `(error) ${value.message}` : value);
      array.missing -= 1;
      if (array.missing === 0) this.#complete(this.#arrays.pop()!.items);
    } else if (this.#isPush) {
      this.#handler.push(value as Reply);
    } else {
      this.#handler.reply(fits ? value : new Error(TOO_LARGE));
    }
  }
}
