// A page's end of its connections. It carries them over one transport, and holds requests back while there is none.
import { elapsedMs, queueMicrotask } from '../../platform/timers.js';
import { TrilithError } from '../../store/errors.js';
import type { Link, LinkEvents } from '../backend.js';
import { ACK_BYTES, WINDOW_BYTES, type ClientFrame, type HostFrame, type Id } from './protocol.js';

/** Another tab that was heard this recently is not pinged first, which saves consecutive calls a round trip. */
const ALIVE_MS = 2;

export interface Transport {
  /** Whether the host is this page's own, and so cannot end unnoticed. */
  isOwn: boolean;
  send(frames: ClientFrame[]): void;
}

interface Stream {
  events: LinkEvents;
  /** Set from its first write to the current host. */
  id: Id | undefined;
  unsent: Uint8Array[];
  isEnding: boolean;
  isPaused: boolean;
  /** The bytes in each direction that have not been acknowledged. */
  received: number;
  sent: number;
}

interface Advance {
  ms: number;
  isSent: boolean;
  resolve(): void;
  reject(error: TrilithError): void;
}

export class Multiplexer {
  readonly #onRequest: (() => void) | undefined;
  readonly #streams = new Set<Stream>();
  readonly #byId = new Map<Id, Stream>();
  /** The streams that have something to send, in the order in which they got it. */
  readonly #ready = new Set<Stream>();
  readonly #advances = new Map<Id, Advance>();
  #transport: Transport | undefined;
  #state: 'sending' | 'pinging' | 'leaving' = 'sending';
  #heardAtMs = -Infinity;
  #isScheduled = false;
  #lastId = 0;
  #closed: { cause: TrilithError | undefined } | undefined;

  constructor(onRequest?: () => void) {
    this.#onRequest = onRequest;
  }

  get isWaiting(): boolean {
    return this.#advances.size > 0 || [...this.#streams].some(isWaiting);
  }

  /** The time since the host was last heard. */
  get silenceMs(): number {
    return elapsedMs() - this.#heardAtMs;
  }

  connect(events: LinkEvents): Link {
    const stream: Stream = { events, id: undefined, unsent: [], isEnding: false, isPaused: false, received: 0, sent: 0 };
    this.#streams.add(stream);
    const destroy = (): void => { queueMicrotask(() => { this.#close(stream); }); };
    // Not at once, so that the connection's first call gets the cause.
    if (this.#closed) queueMicrotask(() => { this.#close(stream, this.#closed?.cause); });
    return {
      write: (bytes) => {
        stream.unsent.push(bytes);
        this.#enqueue(stream);
      },
      end: () => {
        stream.isEnding = true;
        if (stream.id === undefined && stream.unsent.length === 0) destroy();
        else this.#enqueue(stream);
      },
      resume: () => {
        stream.isPaused = false;
        this.#acknowledge(stream);
      },
      destroy,
    };
  }

  advanceClock(ms: number): Promise<void> {
    return new Promise((resolve, reject) => {
      // Connections write in a microtask, and their earlier commands have to go first.
      queueMicrotask(() => {
        this.#advances.set(++this.#lastId, { ms, isSent: false, resolve, reject });
        this.#schedule();
      });
    });
  }

  attach(transport: Transport): void {
    this.#transport = transport;
    this.#state = 'sending';
    this.#flush();
  }

  /** Gives up on the host. What was sent to it is `unknown`, and the rest waits for the next one. */
  detach(why: string): void {
    for (const stream of this.#byId.values()) this.#interrupt(stream, why);
    this.#rejectAdvances(why);
    this.#transport = undefined;
  }

  /** Closes the connections that wait for the host. Their unsent requests fail with `error`. */
  failWaiting(why: string, error: TrilithError): void {
    for (const stream of [...this.#streams].filter(isWaiting)) {
      // Whether a command has run makes no difference once the data is gone.
      if (error.reason !== 'deleted') stream.events.interrupt?.(why, stream.unsent.length);
      this.#close(stream, error);
    }
    this.#rejectAdvances(why, error);
  }

  /** Closes all connections. */
  close(cause?: TrilithError): void {
    this.#closed = { cause };
    this.#transport = undefined;
    this.failWaiting(cause?.message ?? 'the server has closed', cause ?? new TrilithError('closed', 'the server is closed'));
    for (const stream of this.#streams) this.#close(stream, cause);
  }

  receive(frames: HostFrame[]): void {
    this.#heardAtMs = elapsedMs();
    for (const frame of frames) this.#handle(frame);
    if (this.#state !== 'pinging' || !frames.some(([type]) => type === 'pong')) return;
    this.#state = 'sending';
    this.#flush();
  }

  #handle([type, id, value]: HostFrame): void {
    const stream = id === undefined ? undefined : this.#byId.get(id);
    if (type === 'leaving') {
      this.#state = 'leaving';
      this.#transport?.send([['done']]);
    } else if (type === 'advanced') {
      this.#advances.get(id)?.resolve();
      this.#advances.delete(id);
    } else if (stream && type === 'data') {
      stream.received += value.length;
      if (!stream.events.data(value)) stream.isPaused = true;
      this.#acknowledge(stream);
    } else if (stream && type === 'ack') {
      stream.sent -= value;
      if (stream.unsent.length > 0) this.#enqueue(stream);
    } else if (stream && type === 'close') {
      if (this.#state === 'leaving') this.#interrupt(stream, 'the tab that owned the server has closed it');
      else this.#close(stream);
    }
  }

  #acknowledge(stream: Stream): void {
    if (stream.id === undefined || stream.isPaused || stream.received < ACK_BYTES) return;
    this.#transport?.send([['ack', stream.id, stream.received]]);
    stream.received = 0;
  }

  #enqueue(stream: Stream): void {
    if (!this.#streams.has(stream)) return;
    this.#ready.add(stream);
    this.#schedule();
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    queueMicrotask(() => {
      this.#isScheduled = false;
      this.#onRequest?.();
      if (!this.#transport || this.#state !== 'sending') return;
      if (this.#transport.isOwn || this.silenceMs < ALIVE_MS) return this.#flush();
      this.#state = 'pinging';
      this.#transport.send([['ping']]);
    });
  }

  #flush(): void {
    const frames = [...this.#ready].flatMap((stream) => this.#takeFrames(stream));
    this.#ready.clear();
    for (const [id, advance] of this.#advances) {
      if (!advance.isSent) frames.push(['advance', id, advance.ms]);
      advance.isSent = true;
    }
    if (frames.length > 0) this.#transport?.send(frames);
  }

  /** Writes are sent whole, so that each command is either sent or unsent. */
  #takeFrames(stream: Stream): ClientFrame[] {
    const frames: ClientFrame[] = [];
    if (stream.id === undefined) {
      this.#byId.set((stream.id = ++this.#lastId), stream);
      frames.push(['open', stream.id]);
    }
    for (let bytes; stream.sent < WINDOW_BYTES && (bytes = stream.unsent.shift()); ) {
      stream.sent += bytes.length;
      frames.push(['data', stream.id, bytes]);
    }
    if (stream.isEnding && stream.unsent.length === 0) frames.push(['end', stream.id]);
    return frames;
  }

  #interrupt(stream: Stream, why: string): void {
    this.#disconnect(stream);
    if (!stream.events.interrupt?.(why, stream.unsent.length)) {
      this.#close(stream, new TrilithError('closed', `the connection has lost its state: ${why}`));
    } else if (stream.unsent.length > 0) this.#ready.add(stream);
    else if (stream.isEnding) this.#close(stream);
  }

  #disconnect(stream: Stream): void {
    if (stream.id === undefined) return;
    // The host may be alive, and must not pop an element for a call that has been rejected.
    this.#transport?.send([['destroy', stream.id]]);
    this.#byId.delete(stream.id);
    stream.id = undefined;
    stream.sent = stream.received = 0;
  }

  /** With an `error`, it also rejects the calls that were sent and have not been rejected yet. */
  #close(stream: Stream, error?: TrilithError): void {
    if (!this.#streams.delete(stream)) return;
    this.#disconnect(stream);
    this.#ready.delete(stream);
    stream.unsent = [];
    if (error) stream.events.discard?.(error);
    stream.events.close(error);
  }

  #rejectAdvances(why: string, ifUnsent?: TrilithError): void {
    for (const [id, { isSent, reject }] of this.#advances) {
      const error = isSent ? new TrilithError('unknown', `advanceClock() got no reply: ${why}`) : ifUnsent;
      if (!error) continue;
      this.#advances.delete(id);
      reject(error);
    }
  }
}

const isWaiting = ({ events, isEnding }: Stream): boolean => isEnding || (events.isWaiting?.() ?? false);
