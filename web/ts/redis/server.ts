// The server as applications use it.
import { clearTimeout, setTimeout } from '../platform/timers.js';
import { isStorageLoss, TrilithError } from '../store/errors.js';
import { Opaque } from '../store/opaque.js';
import type { Backend } from './backend.js';
import { fullNameOf, isLogin, isStateful, nameOf } from './commands.js';
import { Connection, type ConnectOptions } from './connection.js';
import { ReplyError, type BytesReply, type Reply } from './reply.js';
import type { Argument } from './request.js';

/** Where a server listens. Redis clients accept it as their options. */
export interface Address {
  host: string;
  port: number;
  /** The same as a `redis://` URL. */
  url: string;
}

/** Accepts TCP clients until the backend has closed. */
export type Listen = (backend: Backend, port: number) => Promise<Address>;

const MAX_ADVANCE_MS = 100 * 366 * 24 * 3600 * 1000;

/** A Redis server in this process, or one that the tabs of a site share. */
export class Server extends Opaque {
  /** Resolves once the server has closed, by `close` or `SHUTDOWN`. Rejects if it has failed. */
  readonly closed: Promise<void>;
  readonly #backend: Backend;
  readonly #listen: Listen | undefined;
  readonly #connections = new Set<Connection>();
  readonly #closeTimeoutMs: number;
  #shared: Connection | undefined;
  /** The shared connection on which a login last succeeded. Its successors must not fall back to the default user. */
  #authenticated: Connection | undefined;
  #pendingLogins = 0;
  /** Why it accepts no calls. */
  #ended: TrilithError | undefined;

  /** @internal */
  constructor(backend: Backend, listen: Listen | undefined, closeTimeoutMs: number) {
    super();
    this.#closeTimeoutMs = closeTimeoutMs;
    this.#backend = backend;
    this.#listen = listen;
    this.closed = backend.closed.then(() => { this.#end(); });
    this.closed.catch((error: unknown) => (this.#ended = TrilithError.from(error)));
  }

  /**
   * Runs a command on a connection that all callers share. `MULTI`, `WATCH`, `SELECT` and subscriptions need one of
   * their own, from `connect`. `T` is not checked at run time.
   *
   * @throws {ReplyError} if the server replies with an error
   * @throws {TrilithError} `unknown` if the connection ends before the reply; also `closed` or `invalid`
   */
  call<T = Reply>(command: string, ...args: Argument[]): Promise<T> {
    return this.#send(command, args, false);
  }

  /** Like `call`, but returns strings as bytes. */
  callBytes<T = BytesReply>(command: string, ...args: Argument[]): Promise<T> {
    return this.#send(command, args, true);
  }

  /** Opens another in-process connection. */
  connect(options: ConnectOptions = {}): Connection {
    if (this.#ended) throw this.#ended;
    for (const known of this.#connections) if (!known.isOpen) this.#connections.delete(known);
    const connection = new Connection(this.#backend, options);
    this.#connections.add(connection);
    return connection;
  }

  /** Accepts Redis clients on a loopback port, by default a free one. Node only. */
  async listen(port = 0): Promise<Address> {
    if (this.#ended) throw this.#ended;
    if (!this.#listen) throw new TrilithError('invalid', 'listen() needs Node; in a browser, use call() and connect()');
    if (!Number.isInteger(port) || port < 0 || port > 65_535) {
      throw new TrilithError('invalid', `the port must be an integer from 0 to 65535, got ${JSON.stringify(port)}`);
    }
    return this.#listen(this.#backend, port);
  }

  /** Moves the server's clock forward: keys expire and blocking commands time out as if `ms` had passed. */
  async advanceClock(ms: number): Promise<void> {
    if (this.#ended) throw this.#ended;
    if (typeof ms !== 'number' || !(ms >= 0 && ms <= MAX_ADVANCE_MS)) {
      throw new TrilithError('invalid', `advanceClock() takes a number of milliseconds from 0 to 100 years, got ${String(ms)}`);
    }
    return this.#backend.advanceClock(ms);
  }

  /** Waits for earlier calls, disconnects all clients, and closes the store. Other tabs that share it continue. */
  close(): Promise<void> {
    // After a loss nothing is left to save, and the caller needs to get on to restarting the server.
    const closed = this.closed.catch((error: unknown) => { if (!isStorageLoss(error)) throw error; });
    closed.catch(() => {});
    if (this.#ended) return closed;
    this.#end();
    const stop = (): void => {
      clearTimeout(timer);
      this.#backend.stop();
    };
    const timer = setTimeout(stop, this.#closeTimeoutMs);
    void Promise.all([...this.#connections].map((connection) => connection.close())).then(stop);
    return closed;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  #end(): void {
    this.#ended ??= new TrilithError('closed', 'the server is closed');
  }

  async #logIn<T>(connection: Connection, call: Promise<T>): Promise<T> {
    this.#pendingLogins += 1;
    try {
      const reply = await call;
      this.#authenticated = connection;
      return reply;
    } finally {
      this.#pendingLogins -= 1;
    }
  }

  #send<T>(command: string, args: Argument[], wantsBytes: boolean): Promise<T> {
    try {
      const name = nameOf(command);
      const fullName = fullNameOf(name, args[0]);
      // The shared connection is replaced when it ends, which would silently drop the state.
      if (isStateful(fullName)) {
        throw new TrilithError('invalid', `${fullName.toUpperCase()} needs a connection of its own; use server.connect()`);
      }
      if (!this.#shared?.isOpen) this.#shared = this.connect();
      if (isLogin(name, args)) return this.#logIn(this.#shared, this.#shared.send(command, args, wantsBytes));
      if (this.#authenticated?.isOpen === false && this.#pendingLogins === 0) {
        return Promise.reject(new ReplyError('NOAUTH the authenticated connection has ended; send AUTH again'));
      }
      return this.#shared.send(command, args, wantsBytes);
    } catch (error) {
      return Promise.reject(TrilithError.from(error));
    }
  }
}
