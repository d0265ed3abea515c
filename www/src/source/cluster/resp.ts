// Encodes commands, and takes replies apart.
import type { Reply, Word } from '../source.js';

/** A node's refusal, in its words. */
export class Refusal extends Error {}

const encoder = new TextEncoder();
const decoder = new TextDecoder();

/** A pipeline of commands. */
export const encode = (commands: readonly (readonly Word[])[]): Uint8Array => {
  // Enough for any header and line end, and for UTF-8's three bytes per UTF-16 unit.
  const capacity = commands.flat().reduce((sum, word) => sum + 32 + word.length * (typeof word === 'string' ? 3 : 1), 0);
  const all = new Uint8Array(capacity);
  let at = 0;
  const writeAscii = (text: string): void => {
    for (let index = 0; index < text.length; index++) all[at++] = text.charCodeAt(index);
  };
  for (const words of commands) {
    writeAscii(`*${words.length}\r\n`);
    for (const word of words) {
      const bytes = typeof word === 'string' ? encoder.encode(word) : word;
      writeAscii(`$${bytes.length}\r\n`);
      all.set(bytes, at);
      at += bytes.length;
      writeAscii('\r\n');
    }
  }
  return all.subarray(0, at);
};

export const textIn = (reply: Reply | undefined): string => (reply instanceof Uint8Array ? decoder.decode(reply) : String(reply ?? ''));

export const bytesIn = (reply: Reply | undefined): Uint8Array => (reply instanceof Uint8Array ? reply : encoder.encode(textIn(reply)));

/** The elements of a list; none of anything else. */
export const listIn = (reply: Reply | undefined): readonly Reply[] => (Array.isArray(reply) ? reply : []);

/** Names and values, of a list in which they take turns. */
export const pairsIn = (reply: Reply | undefined): Map<string, Reply> => {
  const list = listIn(reply);
  return new Map(Array.from({ length: Math.floor(list.length / 2) }, (_, at) => [textIn(list[2 * at]), list[2 * at + 1]!]));
};
