// An in-process client. The commands of one turn are sent together, as a pipeline.
import { clearInterval, keepsAlive, queueMicrotask, setInterval } from '../platform/timers.js';
import { checkProperties } from '../store/arguments.js';
import { isStorageLoss, TrilithError } from '../store/errors.js';
import { Opaque } from '../store/opaque.js';
import type { Backend, Link } from './backend.js';
import { checkSupported, fullNameOf, isLogin, isStateful, nameOf } from './commands.js';
import { Pacer } from './pacer.js';
import { ReplyParser, textOf, type BytesReply, type Reply } from './reply.js';
import { RequestBuffer, type Argument } from './request.js';

/** A Pub/Sub message. */
export interface Message {
  channel: string;
  /** The payload, decoded as UTF-8. */
  text: string;
  bytes: Uint8Array;
  /** The pattern that has matched, after `PSUBSCRIBE`. */
  pattern: string | undefined;
}

/** Options for `Server.connect`. */
export interface ConnectOptions {
  /** Receives the messages of the connection's subscriptions. */
  onMessage?: ((message: Message) => void) | undefined;
  /** Called once the connection has ended, for whatever reason. `cause` is set if the server has failed or moved. */
  onClose?: ((cause?: TrilithError) => void) | undefined;
}

interface Call {
  name: string;
  wantsBytes: boolean;
  /** The index of the write that carries it. */
  write: number;
  /** For SUBSCRIBE and its relatives, which get a push for each channel instead of a reply. */
  unconfirmed: number;
  resolve(reply: unknown): void;
  reject(error: Error): void;
  next: Call | undefined;
}

/** A connection with its own transaction, database, user and subscriptions. */
export class Connection extends Opaque {
  readonly #link: Link;
  readonly #options: ConnectOptions;
  readonly #requests = new RequestBuffer();
  #parser = this.#newParser();
  #writes = 0;
  /** The index of the first write with a command that sets state of the connection. */
  #firstStatefulWrite = Infinity;
  /** The calls without a reply, as a linked list. */
  #first: Call | undefined;
  #last: Call | undefined;
  /** The channels of each kind of subscription, to count the confirmations of an UNSUBSCRIBE without arguments. */
  readonly #channels = new Map<string, Set<string>>();
  /** Keeps Node alive while a call waits. */
  readonly #timer;
  readonly #pacer = new Pacer();
  #isOpen = true;
  /** Set if it has ended because the server lost its storage. */
  #loss: TrilithError | undefined;
  readonly #closed: Promise<void>;

  /** @internal */
  constructor(backend: Backend, options: ConnectOptions) {
    super();
    checkProperties(options, ['onMessage', 'onClose'], 'options');
    this.#options = options;
    this.#timer = setInterval(() => {}, 2 ** 31 - 1);
    keepsAlive(this.#timer, false);
    let onClosed: () => void;
    this.#closed = new Promise((resolve) => (onClosed = resolve));
    this.#link = backend.connect({
      data: (bytes) => this.#read(bytes),
      interrupt: (why, unsent) => this.#interrupt(why, this.#writes - unsent),
      discard: (error) => { while (this.#first) this.#settle(error); },
      isWaiting: () => this.#first !== undefined,
      close: (cause) => {
        if (isStorageLoss(cause)) this.#loss = cause;
        this.#fail(cause?.message ?? 'the connection was closed');
        queueMicrotask(() => options.onClose?.(cause));
        onClosed();
      },
    });
  }

  /** Whether it accepts commands. */
  get isOpen(): boolean {
    return this.#isOpen;
  }

  /**
   * Runs a command. `T` is not checked at run time.
   *
   * @throws {ReplyError} if the server replies with an error
   * @throws {TrilithError} `unknown` if the connection ends before the reply; also `closed` or `invalid`
   */
  call<T = Reply>(command: string, ...args: Argument[]): Promise<T> {
    return this.send(command, args, false);
  }

  /** Like `call`, but returns strings as bytes. */
  callBytes<T = BytesReply>(command: string, ...args: Argument[]): Promise<T> {
    return this.send(command, args, true);
  }

  /** Waits for the replies to earlier commands, and disconnects. A command that is blocked is cancelled. */
  close(): Promise<void> {
    this.#flush();
    this.#isOpen = false;
    this.#link.end();
    return this.#closed;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** @internal */
  send<T>(command: string, args: Argument[], wantsBytes: boolean): Promise<T> {
    return new Promise((resolve, reject) => {
      if (!this.#isOpen) throw this.#loss ?? new TrilithError('closed', 'the connection is closed');
      const name = nameOf(command);
      const fullName = fullNameOf(name, args[0]);
      checkSupported(fullName);
      if (this.#requests.isEmpty) queueMicrotask(() => { this.#flush(); });
      this.#requests.add([command, ...args]);
      const write = this.#writes;
      if (write < this.#firstStatefulWrite && (isStateful(fullName) || isLogin(name, args))) this.#firstStatefulWrite = write;
      const call = { name, wantsBytes, write, unconfirmed: args.length, resolve, reject, next: undefined };
      if (this.#last) this.#last.next = call;
      else keepsAlive(this.#timer, true);
      this.#first ??= call;
      this.#last = call;
    });
  }

  #flush(): void {
    if (this.#requests.isEmpty) return;
    this.#writes += 1;
    this.#link.write(this.#requests.take());
  }

  #newParser(): ReplyParser {
    return new ReplyParser({
      wantsBytes: () => this.#first?.wantsBytes ?? false,
      reply: (reply) => { this.#settle(reply); },
      push: (items) => { this.#receive(items); },
    });
  }

  #read(bytes: Uint8Array): boolean {
    try {
      this.#parser.feed(bytes);
    } catch (error) {
      // For example, a value is longer than a string can be.
      this.#fail(`cannot decode a reply (${String(error)})`);
      this.#link.destroy();
    }
    return this.#pacer.mayContinue(() => { this.#link.resume(); });
  }

  #settle(reply: unknown): void {
    const call = this.#first;
    this.#first = call?.next;
    if (!this.#first) {
      this.#last = undefined;
      keepsAlive(this.#timer, false);
    }
    if (reply instanceof Error) call?.reject(reply);
    else call?.resolve(reply);
  }

  #receive([type, ...rest]: BytesReply[]): void {
    const kind = textOf(type as Uint8Array);
    if (kind.endsWith('subscribe')) {
      this.#confirm(kind, (rest[0] as Uint8Array | null)?.join() ?? '', rest[1]);
    } else if (kind.endsWith('message')) {
      const [bytes, channel, pattern] = rest.reverse() as [Uint8Array, Uint8Array, Uint8Array?];
      const message = { channel: textOf(channel), text: textOf(bytes), bytes, pattern: pattern && textOf(pattern) };
      // The callback may throw, and the server is on the stack.
      queueMicrotask(() => this.#options.onMessage?.(message));
    }
  }

  #confirm(kind: string, channel: string, count: unknown): void {
    const subscribe = kind.replace('un', '');
    const channels = this.#channels.get(subscribe) ?? new Set();
    this.#channels.set(subscribe, channels);
    channels[kind === subscribe ? 'add' : 'delete'](channel);
    const call = this.#first;
    if (call?.name !== kind) return;
    if (call.unconfirmed === 0 ? channels.size === 0 : --call.unconfirmed === 0) this.#settle(count);
  }

  /** Rejects the calls of the first `sent` writes. Returns whether the others mean the same on a new connection. */
  #interrupt(why: string, sent: number): boolean {
    while (this.#first && this.#first.write < sent) {
      const what = `${this.#first.name.toUpperCase()} got no reply: ${why}`;
      this.#settle(new TrilithError('unknown', what, { reason: this.#loss?.reason }));
    }
    this.#parser = this.#newParser();
    return this.#firstStatefulWrite >= sent;
  }

  #fail(why: string): void {
    this.#isOpen = false;
    this.#interrupt(why, Infinity);
    clearInterval(this.#timer);
  }
}
