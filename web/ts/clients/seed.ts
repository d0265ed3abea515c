// The `data` option of ioredis-mock, which gives keys their initial values.
import type { Argument } from '../redis/request.js';
import { isBytes } from '../store/bytes.js';
import { TrilithError } from '../store/errors.js';

type Scalar = string | number | boolean | Uint8Array;

/** Initial values by key: a string, a list, a set, a sorted set by member, or a hash. */
export type SeedData = Record<string, null | Scalar | Scalar[] | Set<Scalar> | Map<string, { score: number }> | Record<string, Scalar>>;

export type Command = [name: string, ...args: Argument[]];

const argumentOf = (value: unknown): Argument => (isBytes(value) ? value : String(value));

/** Returns the command's name, and its arguments after the key. */
const writeOf = (key: string, value: unknown): [string, unknown[]] => {
  if (isBytes(value) || ['string', 'number', 'boolean'].includes(typeof value)) return ['SET', [value]];
  if (value === null || value === undefined) return ['DEL', []];
  if (Array.isArray(value)) return ['RPUSH', value];
  if (value instanceof Set) return ['SADD', [...(value as Set<unknown>)]];
  if (value instanceof Map) return ['ZADD', [...(value as Map<string, { score: number }>)].flatMap(([member, { score }]) => [score, member])];
  if (Object.prototype.toString.call(value) === '[object Object]') return ['HSET', Object.entries(value as object).flat()];
  throw new TrilithError('invalid', `data: the value of "${key}" must be a string, number, Buffer, array, Set, Map or plain object`);
};

/** Returns the commands that replace the keys. `null` or an empty collection deletes its key. */
export const seedCommands = (data: SeedData, keyPrefix: string): Command[] =>
  Object.entries(data).flatMap(([key, value]): Command[] => {
    const [name, args] = writeOf(key, value);
    const removal: Command = ['DEL', keyPrefix + key];
    return args.length === 0 ? [removal] : [removal, [name, keyPrefix + key, ...args.map(argumentOf)]];
  });
