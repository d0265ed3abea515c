// Makes a class of ioredis connect to in-process servers. It is given the class, because a project may have several copies.
import type { Redis, RedisOptions } from 'ioredis';
import { isFake } from '../platform/builtins.js';
import { queueMicrotask } from '../platform/timers.js';
import { seedCommands, type SeedData } from './seed.js';
import { InProcessServer, type ClientAddress } from './server.js';
import { InProcessSocket } from './socket.js';

/** The options of ioredis, and the initial values that ioredis-mock accepts. */
export type InProcessOptions = RedisOptions & { data?: SeedData | undefined };

/** Implements the `Connector` option of ioredis, which takes precedence over addresses, TLS and Sentinel. */
class InProcessConnector {
  readonly #options: InProcessOptions;
  readonly #address: ClientAddress;
  #seeded: Promise<void> | undefined;
  #socket: InProcessSocket | undefined;
  #isWanted = false;

  constructor(options: InProcessOptions) {
    this.#options = options;
    this.#address = options.sentinels ? { host: options.name } : options;
    // Unlike `AUTH password`, this form succeeds on a server without a password.
    if (options.password) options.username ||= 'default';
    // Tests for ioredis-mock, which is connected at once, send commands before `ready`.
    options.enableOfflineQueue = true;
    if (options.data) this.#seed(options.data);
    // Otherwise `duplicate()` would write it again.
    delete options.data;
  }

  check(): boolean {
    return true;
  }

  async connect(): Promise<InProcessSocket> {
    this.#isWanted = true;
    const server = InProcessServer.at(this.#address);
    server.admit(this.#options.username);
    await Promise.all([this.#seeded, server.ready()]);
    // ioredis recognizes this message, and reports no error.
    if (!this.#isWanted) throw new Error('Connection is closed.');
    return (this.#socket = new InProcessSocket(server));
  }

  disconnect(): void {
    this.#isWanted = false;
    this.#socket?.end();
  }

  #seed(data: SeedData): void {
    const { db = 0, keyPrefix = '' } = this.#options;
    const commands = seedCommands(data, keyPrefix);
    this.#seeded = InProcessServer.at(this.#address).setUp((connection) =>
      Promise.all([connection.call('SELECT', db), ...commands.map(([name, ...args]) => connection.send(name, args, false))]));
  }
}

/** The members of `Redis` that are used here, some of them private. They are the same in ioredis 5 and 6. */
interface Internals {
  options: object;
  status: string;
  manuallyClosing: boolean;
  commandQueue: { peekFront(): { command: { name: string } } | undefined };
  duplicate(this: Internals, override?: object): unknown;
  emit(event: string, argument: unknown): boolean;
  parseOptions(this: Internals, ...args: unknown[]): void;
  setStatus(this: Internals, status: string, argument?: unknown): void;
}

const redirected = new WeakSet<object>();

/** Changes a class, so that its instances connect to in-process servers. */
export const redirect = (Client: typeof Redis): void => {
  if (redirected.has(Client)) return;
  redirected.add(Client);
  const prototype = Client.prototype as unknown as Internals;
  const { parseOptions, setStatus } = prototype;
  if (typeof parseOptions !== 'function' || typeof setStatus !== 'function') throw new Error('trilith/ioredis needs ioredis 5 or 6');

  prototype.parseOptions = function (...args) {
    parseOptions.apply(this, args);
    Object.assign(this.options, { Connector: InProcessConnector });
  };
  // The original names its own class, and not a subclass.
  prototype.duplicate = function (override) {
    return new Client({ ...this.options, ...override });
  };
  prototype.setStatus = function (status, argument) {
    // Reconnecting would start a new server, and send it the same SHUTDOWN, for ever.
    if (status === 'close' && this.commandQueue.peekFront()?.command.name === 'shutdown') this.manuallyClosing = true;
    // ioredis emits `ready` and `end` through `process.nextTick`, which Jest's fake timers hold back.
    if (!isFake(process.nextTick)) {
      setStatus.call(this, status, argument);
      return;
    }
    this.status = status;
    queueMicrotask(() => this.emit(status, argument));
  };
};
