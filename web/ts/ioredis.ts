// The real ioredis, connected to servers in this process. A replacement for ioredis-mock.
//
// ioredis is imported by its path, so that a test tool which maps the name `ioredis` to this module does not lead back here.
import type { ClusterNode, ClusterOptions } from 'ioredis';
import { Redis as RealRedis } from 'ioredis/built/index.js';
import { redirect, type InProcessOptions } from './clients/ioredis.js';

export type * from 'ioredis';
export { AbstractConnector, Command, Pipeline, print, ReplyError, ScanStream, SentinelConnector, SentinelIterator } from 'ioredis/built/index.js';
export type { InProcessOptions } from './clients/ioredis.js';
export type { SeedData } from './clients/seed.js';

type Arguments =
  | [options?: InProcessOptions]
  | [portOrPathOrUrl: number | string, options?: InProcessOptions]
  | [port: number, host: string, options?: InProcessOptions];

/** An ioredis client of an in-memory server in this process. Clients with the same address have the same server. */
export class Redis extends RealRedis {
  static {
    redirect(Redis);
  }

  constructor(...args: Arguments) {
    super(...(args as []));
  }

  static override createClient(...args: Arguments): Redis {
    return new Redis(...args);
  }
}

/** A client of the server at the first address. Like that of ioredis-mock, it does not check that keys share a slot. */
export class Cluster extends Redis {
  constructor(nodes: ClusterNode[], clusterOptions: ClusterOptions = {}) {
    const [[first], { redisOptions, ...rest }] = [nodes, clusterOptions];
    const options = { ...rest, ...redisOptions } as InProcessOptions;
    super(...((typeof first === 'object' ? [{ ...options, ...first }] : [first, options]) as Arguments));
    // Its arguments differ from those of the inherited method.
    const duplicate = (others: ClusterNode[] = [], override: ClusterOptions = {}): Cluster =>
      new Cluster(others.length > 0 ? others : nodes, { ...clusterOptions, ...override });
    Object.assign(this, { duplicate });
  }

  nodes(role = 'all'): Redis[] {
    return role === 'slave' ? [] : [this];
  }
}

// Programs also find these on the default export, where the class would otherwise inherit those of ioredis.
for (const [name, value] of Object.entries({ default: Redis, Redis, Cluster })) Object.defineProperty(Redis, name, { value, enumerable: true });

export default Redis;
