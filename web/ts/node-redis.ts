// The real node-redis, connected to servers in this process.
//
// It is imported by its path, so that a test tool which maps the name `redis` to this module does not lead back here.
import * as redis from 'redis/dist/index.js';
import { inProcess, unavailable, withFactories } from './clients/node-redis.js';

export * from 'redis/dist/index.js';

/** Creates a client of an in-memory server in this process. Clients with the same address have the same server. */
export const createClient: typeof redis.createClient = inProcess(redis.createClient);

/** Creates a pool of such clients. */
export const createClientPool: typeof redis.createClientPool = inProcess(redis.createClientPool);

/** Throws, because it would connect to real servers. */
export const createCluster: typeof redis.createCluster = unavailable(redis.createCluster);

/** Throws, because it would connect to real servers. */
export const createSentinel: typeof redis.createSentinel = unavailable(redis.createSentinel);

export const RedisClient: typeof redis.RedisClient = withFactories(redis.RedisClient, inProcess);
export const RedisClientPool: typeof redis.RedisClientPool = withFactories(redis.RedisClientPool, inProcess);
export const RedisCluster: typeof redis.RedisCluster = withFactories(redis.RedisCluster, unavailable);
export const RedisSentinel: typeof redis.RedisSentinel = withFactories(redis.RedisSentinel, unavailable);

const replaced = { createClient, createClientPool, createCluster, createSentinel, RedisClient, RedisClientPool, RedisCluster, RedisSentinel };

export default { ...redis, ...replaced } as typeof redis;
