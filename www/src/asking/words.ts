// A line as a command's words, and a reply as redis-cli prints it.
import type { Reply, Word } from '../source/source.js';

const encoder = new TextEncoder();
const decoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

/** Unquoted text, then at most one quoted part, which has to end the word. */
const WORD = /([^ \t\n\r"']*)(?:"((?:[^"\\]|\\.)*)"|'((?:[^'\\]|\\'|\\(?!'))*)')?(?:[ \t-\r]+|$)/sy;
const ESCAPES: Partial<Record<string, string>> = { n: '\n', r: '\r', t: '\t', b: '\b', a: '\x07' };
/** Of one call, to stay well within the stack. */
const MAX_ARGUMENTS = 8192;

/** A string where the bytes are UTF-8, otherwise the bytes. */
export const wordOf = (bytes: Uint8Array): Word => {
  try {
    return decoder.decode(bytes);
  } catch {
    return bytes;
  }
};

export const bytesOf = (word: Word): Uint8Array => (typeof word === 'string' ? encoder.encode(word) : word);

/** Moves an offset back to the start of a UTF-8 character. */
export const charStart = (bytes: Uint8Array, offset: number): number => {
  const min = Math.max(0, offset - 3);
  while (offset > min && (bytes[offset] ?? 0) >> 6 === 0b10) offset -= 1;
  return offset;
};

/** At most `length` bytes, without splitting a character. */
export const head = (bytes: Uint8Array, length: number): Uint8Array => bytes.subarray(0, charStart(bytes, length));

/** One character for each byte. */
export const binaryOf = (bytes: Uint8Array): string => {
  let binary = '';
  for (let start = 0; start < bytes.length; start += MAX_ARGUMENTS) binary += Reflect.apply(String.fromCharCode, undefined, bytes.subarray(start, start + MAX_ARGUMENTS)) as string;
  return binary;
};

export const fromBinary = (binary: string): Uint8Array => new Uint8Array(binary.length).map((_, index) => binary.charCodeAt(index));

/** Resolves redis-cli's escapes in a binary string. */
export const unescaped = (text: string): string =>
  text.replace(/\\(?:x([\da-fA-F]{2})|(.))/gs, (_, hex: string | undefined, char: string) =>
    hex === undefined ? ESCAPES[char] ?? char : String.fromCharCode(parseInt(hex, 16)));

/** Splits a line into the same bytes as redis-cli. Throws where redis-cli rejects the line. */
export const wordsOf = (line: string): Word[] => {
  const binary = binaryOf(encoder.encode(line)).replace(/^[ \t-\r]+/, '');
  const words: Word[] = [];
  for (WORD.lastIndex = 0; WORD.lastIndex < binary.length; ) {
    const match = WORD.exec(binary);
    if (!match) throw new Error('Invalid arguments: quotes must be balanced, and a closing quote must end the argument.');
    const [, plain = '', double = '', single = ''] = match;
    const word = plain + unescaped(double) + single.replaceAll("\\'", "'");
    words.push(wordOf(fromBinary(word)));
  }
  return words;
};

const ESCAPED_BYTES = Array.from({ length: 256 }, (_, byte) => {
  const char = String.fromCharCode(byte);
  if (char === '"' || char === '\\') return `\\${char}`;
  if (byte >= 32 && byte < 127) return char;
  return `\\${Object.keys(ESCAPES).find((name) => ESCAPES[name] === char) ?? `x${byte.toString(16).padStart(2, '0')}`}`;
});

/** Includes characters that are invisible or reorder text, except the joiners, which emoji and some scripts need. */
const ESCAPED_CHARS = /["\\\p{Cc}\p{Bidi_Control}\u00ad\u200b\u2028\u2029\u2060\ufeff]/gu;

/** Quotes with redis-cli's escapes, so that `wordsOf` gives the same bytes back. UTF-8 text stays readable. */
export const quoted = (bytes: Uint8Array): string => {
  const word = wordOf(bytes);
  const escapeAll = (part: Word): string => Array.from(bytesOf(part), (byte) => ESCAPED_BYTES[byte]).join('');
  return `"${typeof word === 'string' ? word.replace(ESCAPED_CHARS, escapeAll) : escapeAll(word)}"`;
};

/** A word as it is typed: quoted only where necessary. */
export const typed = (word: Word): string =>
  typeof word === 'string' && /^[^\s"'\p{Cc}]+$/u.test(word) ? word : quoted(bytesOf(word));

/** A word for display: text as it is, other bytes quoted. */
export const readable = (word: Word): string => (typeof word === 'string' ? word : quoted(word));

export const textOf = (reply: Reply | undefined, indent = ''): string => {
  if (reply === null || reply === undefined) return '(nil)';
  if (typeof reply === 'string') return reply;
  if (reply instanceof Uint8Array) return quoted(reply);
  if (typeof reply === 'number' && !Number.isSafeInteger(reply)) return `(double) ${reply}`;
  if (!Array.isArray(reply)) return `(integer) ${reply}`;
  if (reply.length === 0) return '(empty array)';
  return reply.map((one, place) => `${place === 0 ? '' : indent}${place + 1}) ${textOf(one, `${indent}   `)}`).join('\n');
};
