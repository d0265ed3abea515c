// A line as a command's words, and a reply as redis-cli prints it.
import type { Reply } from '../source/source.js';

/** Words are parted by blanks; quotes keep them together. */
export const wordsOf = (line: string): string[] =>
  [...line.matchAll(/"((?:[^"\\]|\\.)*)"|'([^']*)'|(\S+)/g)].map(([, double, single, plain]) =>
    double?.replace(/\\(.)/g, (_, sign: string) => ({ n: '\n', t: '\t' })[sign] ?? sign) ?? single ?? plain ?? '');

const decoder = new TextDecoder('utf-8', { fatal: true });

/** Bytes as redis-cli shows them: text as it is, and what is no text by its numbers. */
export const quoted = (bytes: Uint8Array): string => {
  try {
    return JSON.stringify(decoder.decode(bytes));
  } catch {
    const signs = Array.from(bytes, (byte) => (byte >= 32 && byte < 127 ? String.fromCharCode(byte).replace(/["\\]/, '\\$&') : `\\x${byte.toString(16).padStart(2, '0')}`));
    return `"${signs.join('')}"`;
  }
};

export const textOf = (reply: Reply | undefined, indent = ''): string => {
  if (reply === null || reply === undefined) return '(nil)';
  if (typeof reply === 'string') return reply;
  if (reply instanceof Uint8Array) return quoted(reply);
  if (typeof reply === 'number' && !Number.isSafeInteger(reply)) return `(double) ${reply}`;
  if (!Array.isArray(reply)) return `(integer) ${reply}`;
  if (reply.length === 0) return '(empty array)';
  return reply.map((one, place) => `${place === 0 ? '' : indent}${place + 1}) ${textOf(one, `${indent}   `)}`).join('\n');
};
