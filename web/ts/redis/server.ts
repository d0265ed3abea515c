// The server as applications use it.
import { TrilithError } from '../store/errors.js';
import type { Backend } from './backend.js';
import { clearTimeout, setTimeout } from './clock.js';
import { Connection, nameOf, type ConnectOptions } from './connection.js';
import type { BytesReply, Reply } from './reply.js';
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

/** The shared connection is replaced when it ends, which would silently drop the state that these commands set. */
const STATEFUL = new Set(['multi', 'watch', 'select', 'subscribe', 'psubscribe', 'ssubscribe']);
/** How long `close` waits for the replies to earlier calls. */
const DRAIN_TIMEOUT_MS = 30_000;
const MAX_ADVANCE_MS = 100 * 366 * 24 * 3600 * 1000;

/** A Redis server in this process. */
export class Server {
  /** Resolves once the server has closed, by `close` or `SHUTDOWN`. Rejects if it has failed. */
  readonly closed: Promise<void>;
  readonly #backend: Backend;
  readonly #listen: Listen | undefined;
  readonly #connections = new Set<Connection>();
  #shared: Connection | undefined;
  /** Why it accepts no calls. */
  #ended: TrilithError | undefined;

  /** @internal */
  constructor(backend: Backend, listen: Listen | undefined) {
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

  /** Waits for earlier calls, disconnects all clients, and closes the store. */
  close(): Promise<void> {
    if (this.#ended) return this.closed;
    this.#end();
    const stop = (): void => {
      clearTimeout(timer);
      this.#backend.stop();
    };
    const timer = setTimeout(stop, DRAIN_TIMEOUT_MS);
    void Promise.all([...this.#connections].map((connection) => connection.close())).then(stop);
    return this.closed;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  #end(): void {
    this.#ended ??= new TrilithError('closed', 'the server is closed');
  }

  #send<T>(command: string, args: Argument[], wantsBytes: boolean): Promise<T> {
    try {
      if (STATEFUL.has(nameOf(command))) {
        throw new TrilithError('invalid', `${command.toUpperCase()} needs a connection of its own; use server.connect()`);
      }
      if (!this.#shared?.isOpen) this.#shared = this.connect();
      return this.#shared.send(command, args, wantsBytes);
    } catch (error) {
      return Promise.reject(TrilithError.from(error));
    }
  }
}
