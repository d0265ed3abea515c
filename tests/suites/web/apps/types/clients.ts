// The entries that need a Redis client. Compiled by ../types.mjs, never run.
import type { Redis as RealRedis } from 'ioredis';
import Default, { Cluster, Redis, type RedisOptions } from 'trilith/ioredis';
import { createClient, type RedisClientType } from 'trilith/node-redis';
import 'trilith/ioredis/register';

const options: RedisOptions = { host: 'cache' };
export const clients: RealRedis[] = [new Default(), new Redis(6380, 'cache'), new Redis(options).duplicate(), new Cluster([7000])];
export const value: string | null = await new Redis({ data: { key: 'value', list: ['a'] } }).get('key');
// @ts-expect-error: there is no such option
export const misspelt = new Redis({ dat: {} });

export const client: RedisClientType = createClient({ url: 'redis://cache' });
