// Bytes as text, JSON and hex, and back. No conversion loses information.
import { binaryOf, bytesOf, fromBinary, head, quoted, unescaped, wordOf } from '../../asking/words.js';
import type { Name } from '../../source/cluster/keys/keyspace.js';

const PREVIEW_BYTES = 240;
const MAX_INDENT = 20;

/** The text, unless the bytes are not UTF-8 or have control characters other than whitespace. */
export const plainText = (bytes: Uint8Array): string | undefined => {
  const word = wordOf(bytes);
  return typeof word === 'string' && !/[^\P{Cc}\t\n\r]/u.test(word) ? word : undefined;
};

/** One line, with redis-cli's escapes. */
export const escapeBytes = (bytes: Uint8Array): string => quoted(bytes).slice(1, -1).replaceAll('\\"', '"');

export const unescapeBytes = (text: string): Uint8Array => {
  if (text.replace(/\\(x[\da-fA-F]{2}|[\\"nrtab])/g, '').includes('\\')) throw new Error(String.raw`invalid escape; write a byte as \xff and a backslash as \\`);
  return fromBinary(unescaped(binaryOf(bytesOf(text))));
};

/** For display without quotes, where an empty string or a trailing space would be invisible. */
export const unquoted = (bytes: Uint8Array): string => escapeBytes(bytes).replace(/ $/, '\\x20') || '(empty)';

export const preview = (bytes: Uint8Array): string => (bytes.length > PREVIEW_BYTES ? `${escapeBytes(head(bytes, PREVIEW_BYTES))}…` : unquoted(bytes));

export const previewName = (name: Name): string => preview(fromBinary(name.slice(0, PREVIEW_BYTES + 1)));

export const hexDump = (bytes: Uint8Array, offset: number): string =>
  Array.from({ length: Math.ceil(bytes.length / 16) }, (_, line) => {
    const row = bytes.subarray(16 * line, 16 * line + 16);
    const hex = Array.from(row, (byte) => byte.toString(16).padStart(2, '0')).join(' ');
    return `${(offset + 16 * line).toString(16).padStart(8, '0')}  ${hex.padEnd(47)}  ${binaryOf(row).replace(/[^ -~]/g, '.')}`;
  }).join('\n');

/** Indents a JSON object or array. Only whitespace changes: `JSON.stringify` would round large numbers and reorder keys. */
export const formatJson = (text: string): string | undefined => {
  if (!/^\s*[[{]/.test(text)) return undefined;
  let depth = 0;
  const newline = (change: number): string => `\n${'  '.repeat(Math.min(MAX_INDENT, (depth += change)))}`;
  try {
    JSON.parse(text);
    return text.replace(/"[^"\\]*(?:\\.[^"\\]*)*"|[[{]\s*[\]}]|[[\]{},:]|\s+/g, (token) => {
      if (token === '{' || token === '[') return token + newline(1);
      if (token === '}' || token === ']') return newline(-1) + token;
      if (token === ',') return token + newline(0);
      if (token === ':') return ': ';
      return token.startsWith('"') ? token : token.replace(/\s/g, '');
    });
  } catch {
    return undefined;
  }
};

export const duration = (ms: number): string => {
  const seconds = Math.ceil(ms / 1000);
  const [unit, size] = ([['d', 86_400], ['h', 3600], ['min', 60]] as const).find(([, size]) => seconds >= 2 * size) ?? ['s', 1];
  return `${Math.round(seconds / size)} ${unit}`;
};
