// A stream to a server in this process, with as much of `net.Socket` as Redis clients use.
import { Duplex } from 'node:stream';
import { nextTurn, queueMicrotask } from '../platform/timers.js';
import type { Link } from '../redis/backend.js';
import { Pacer } from '../redis/pacer.js';
import type { KeepAlive } from './keep-alive.js';
import type { InProcessServer } from './server.js';

type Callback = (error?: Error | null) => void;

const LOOPBACK = '127.0.0.1';
const FIRST_LOCAL_PORT = 32_768;
let socketCount = 0;

export class InProcessSocket extends Duplex {
  connecting = true;
  readonly remoteAddress = LOOPBACK;
  readonly remotePort = 6379;
  /** No port is opened. The number tells clients apart in CLIENT LIST and CLIENT KILL. */
  readonly localPort = FIRST_LOCAL_PORT + (socketCount++ % FIRST_LOCAL_PORT);
  readonly #server: InProcessServer;
  readonly #pacer = new Pacer();
  #link: Link | undefined;
  #keepAlive: KeepAlive | undefined;

  constructor(server: InProcessServer) {
    super({ allowHalfOpen: false });
    this.#server = server;
  }

  override _construct(callback: Callback): void {
    this.#connect().then(() => { callback(); }, callback);
  }

  override _writev(chunks: { chunk: Buffer }[], callback: Callback): void {
    // This also copies a single chunk, which the caller may reuse.
    const bytes = Buffer.concat(chunks.map(({ chunk }) => chunk));
    const send = (): void => {
      if (!this.destroyed) this.#keepAlive?.beginWait(this);
      this.#link?.write(bytes);
      callback();
    };
    const { pendingSetUp } = this.#server;
    if (pendingSetUp) void pendingSetUp.then(send);
    else send();
  }

  override _read(): void {
    // Replies are pushed as they come: both clients read all the time.
  }

  override _final(callback: Callback): void {
    this.#link?.end();
    callback();
  }

  override _destroy(error: Error | null, callback: Callback): void {
    this.connecting = false;
    this.#link?.destroy();
    this.#keepAlive?.endWait(this);
    callback(error);
  }

  setKeepAlive(): this {
    return this;
  }

  setNoDelay(): this {
    return this;
  }

  setTimeout(): this {
    return this;
  }

  ref(): this {
    return this;
  }

  unref(): this {
    return this;
  }

  async #connect(): Promise<void> {
    const { backend, keepAlive } = await this.#server.ready();
    const peer = { from: `${LOOPBACK}:${this.localPort}`, to: `${LOOPBACK}:${this.remotePort}` };
    this.#keepAlive = keepAlive;
    this.#link = backend.connect({ data: (bytes) => this.#receive(bytes), close: () => { this.#deliver(null); } }, peer);
    nextTurn(() => {
      if (this.destroyed) return;
      this.connecting = false;
      this.emit('connect');
      this.emit('secureConnect');
    });
  }

  #receive(bytes: Uint8Array): boolean {
    this.#keepAlive?.endWait(this);
    this.#deliver(Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length));
    return this.#pacer.mayContinue(() => this.#link?.resume());
  }

  /** The client's listeners may throw, and the server is on the stack. */
  #deliver(chunk: Buffer | null): void {
    queueMicrotask(() => {
      this.push(chunk);
      // As a socket does, report the end even if nothing is reading.
      if (chunk === null) this.read(0);
    });
  }
}
