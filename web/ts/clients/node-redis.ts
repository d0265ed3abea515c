// Wraps the factories of node-redis, so that no client that they create can reach the network.
import { TrilithError } from '../store/errors.js';
import { inProcessSocketOptions } from './net.js';

interface ClientOptions {
  url?: string | undefined;
  username?: string | undefined;
  password?: string | undefined;
  socket?: object | undefined;
}

/** A client, or a pool, which cannot be duplicated. */
interface Client {
  options?: ClientOptions;
  duplicate?(this: Client, overrides?: ClientOptions): Client;
}

type Create = (options?: ClientOptions, ...rest: unknown[]) => Client;

/** Unlike `AUTH password`, `AUTH default password` succeeds on a server without a password. */
const usernameOf = ({ username, password }: ClientOptions): string | undefined => username || (password ? 'default' : undefined);

const inProcessOptions = (options: ClientOptions = {}): object => {
  const url = /^rediss?:/.test(options.url ?? '') ? new URL(String(options.url).replace(/^rediss:/, 'redis:')) : undefined;
  if (url) url.username = usernameOf(url) ?? '';
  const username = url?.username ? decodeURIComponent(url.username) : usernameOf(options);
  const socket = { ...options.socket, ...inProcessSocketOptions(username) };
  // Asking for maintenance notifications begins with a DNS lookup.
  return { ...options, url: url?.href ?? options.url, username, socket, maintNotifications: 'disabled' };
};

/** The overrides of `duplicate` can replace the socket's options. */
const guardDuplicates = (client: Client): Client => {
  const { duplicate } = client;
  if (!duplicate) return client;
  client.duplicate = function (overrides) {
    return guardDuplicates(duplicate.call(this, inProcessOptions({ ...this.options, ...overrides })));
  };
  return client;
};

/** Wraps a function that creates a client or a pool. */
export const inProcess = <F>(create: F): F =>
  ((options?: ClientOptions, ...rest: unknown[]) => guardDuplicates((create as Create)(inProcessOptions(options), ...rest))) as F;

/** Replaces a function that creates a client of several servers. */
export const unavailable = <F>(_create: F): F =>
  (() => {
    throw new TrilithError('invalid', 'trilith/node-redis has no clusters or Sentinels, only single nodes (use createClient())');
  }) as F;

/** Applies `wrap` to the static factories of a class. node-redis 5 does not export its classes. */
export const withFactories = <C extends object | undefined>(original: C, wrap: <F>(create: F) => F): C => {
  const { create, factory } = (original ?? {}) as { create?: Create; factory?: (config?: object) => Create };
  const statics = { create: wrap(create?.bind(original)), factory: (config?: object) => wrap(factory?.call(original, config)) };
  // A proxy, unlike a subclass, keeps `instanceof` true.
  return original && new Proxy(original, { get: (target, name): unknown => Reflect.get(Object.hasOwn(statics, name) ? statics : target, name) });
};
