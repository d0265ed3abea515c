// The keys at which a write command can create, change or remove a string.
import { readable } from '../asking/words.js';
import type { Word } from '../source/source.js';

const keysOfPairs = (pairs: readonly Word[]): Word[] => pairs.filter((_, index) => index % 2 === 0);

/** `name` is in upper case. */
export const writtenKeys = (name: string, args: readonly Word[]): readonly Word[] | 'all' => {
  switch (name) {
    case 'FLUSHALL':
    case 'FLUSHDB':
      return 'all';
    case 'DEL':
    case 'DELETE':
    case 'UNLINK':
      return args;
    case 'MSET':
    case 'MSETNX':
      return keysOfPairs(args);
    case 'MSETEX':
      return keysOfPairs(args.slice(1, 1 + 2 * Number(args[0])));
    case 'RENAME':
    case 'RENAMENX':
      return args.slice(0, 2);
    case 'BITOP':
    case 'COPY':
      return args.slice(1, 2);
    case 'GEORADIUS':
    case 'GEORADIUSBYMEMBER':
    case 'SORT':
      return args.filter((_, index) => index > 1 && /^STORE(DIST)?$/i.test(readable(args[index - 1]!)));
    // Their first argument is not a key, and they never replace a string.
    case 'BLMPOP':
    case 'BZMPOP':
    case 'LMPOP':
    case 'XGROUP':
    case 'XREADGROUP':
    case 'ZMPOP':
      return [];
    default:
      return args.slice(0, 1);
  }
};
