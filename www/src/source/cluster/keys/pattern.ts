// Conversions between what the user types, key prefixes and the server's glob patterns.
import { binaryOf, bytesOf, unescaped } from '../../../asking/words.js';
import type { Name } from './keyspace.js';

const literal = (name: Name): Name => name.replace(/[\\*?[\]]/g, '\\$&');

const hasWildcard = (pattern: Name): boolean => /[*?[]/.test(pattern.replace(/\\./gs, ''));

export const prefixPattern = (prefix: Name): Name => `${literal(prefix)}*`;

/** Text without wildcards is a prefix. An escape such as `\xff` or `\*` is a literal byte. */
export const parsePattern = (text: string): Name => {
  const pattern = binaryOf(bytesOf(text)).replace(/\\(x[\da-fA-F]{2}|.|$)/gs, (escape) => `\\${unescaped(escape)}`);
  return hasWildcard(pattern) ? pattern : `${pattern}*`;
};

/** The prefix that a pattern is equivalent to, if any. */
export const prefixOf = (pattern: Name): Name | undefined => /^((?:[^\\*?[]|\\.)*)\*$/s.exec(pattern)?.[1]?.replace(/\\(.)/gs, '$1');
