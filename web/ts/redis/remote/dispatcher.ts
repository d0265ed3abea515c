// The host's end of one page's connections.
import { queueMicrotask } from '../../platform/timers.js';
import type { Backend, Link } from '../backend.js';
import { ACK_BYTES, WINDOW_BYTES, type ClientFrame, type HostFrame, type Id } from './protocol.js';

interface Stream {
  link: Link;
  /** The bytes in each direction that have not been acknowledged. */
  received: number;
  sent: number;
}

export class Dispatcher {
  readonly #backend: Backend;
  readonly #post: (frames: HostFrame[]) => void;
  readonly #streams = new Map<Id, Stream>();
  readonly #outbox: HostFrame[] = [];
  #state: 'open' | 'done' | 'destroyed' = 'open';
  #onDrained: (() => void) | undefined;

  constructor(backend: Backend, post: (frames: HostFrame[]) => void) {
    this.#backend = backend;
    this.#post = post;
  }

  receive(frames: ClientFrame[]): void {
    for (const frame of frames) this.#handle(frame);
  }

  /** Asks the page to stop sending. Resolves once all that it has sent is answered. */
  drain(): Promise<void> {
    this.#send(['leaving']);
    return new Promise((resolve) => (this.#onDrained = resolve));
  }

  /** Disconnects the page, which cancels its blocked commands. */
  destroy(): void {
    this.flush();
    this.#state = 'destroyed';
    for (const { link } of this.#streams.values()) link.destroy();
    this.#onDrained?.();
  }

  flush(): void {
    const frames = this.#outbox.splice(0);
    if (frames.length > 0 && this.#state !== 'destroyed') this.#post(frames);
  }

  #handle([type, id, value]: ClientFrame): void {
    const stream = id === undefined ? undefined : this.#streams.get(id);
    switch (type) {
      case 'ping': return this.#send(['pong']);
      case 'open': return this.#open(id);
      case 'end': return stream?.link.end();
      case 'destroy': return stream?.link.destroy();
      case 'advance': return void this.#backend.advanceClock(value).then(() => { this.#send(['advanced', id]); });
      case 'data':
        if (stream) stream.received += value.length;
        return stream?.link.write(value);
      case 'ack':
        if (stream && (stream.sent -= value) < WINDOW_BYTES) stream.link.resume();
        return;
      case 'done':
        this.#state = 'done';
        for (const { link } of this.#streams.values()) link.end();
        this.#checkDrained();
    }
  }

  #open(id: Id): void {
    const link = this.#backend.connect({
      data: (bytes) => {
        this.#send(['data', id, bytes]);
        return (stream.sent += bytes.length) < WINDOW_BYTES;
      },
      drain: () => {
        if (stream.received < ACK_BYTES) return;
        this.#send(['ack', id, stream.received]);
        stream.received = 0;
      },
      close: (cause) => {
        this.#streams.delete(id);
        // If the engine has failed, the page moves its connections to the next owner.
        if (!cause) this.#send(['close', id]);
        this.#checkDrained();
      },
    });
    const stream: Stream = { link, received: 0, sent: 0 };
    this.#streams.set(id, stream);
  }

  #checkDrained(): void {
    if (this.#state === 'done' && this.#streams.size === 0) this.#onDrained?.();
  }

  #send(frame: HostFrame): void {
    if (this.#outbox.push(frame) === 1) queueMicrotask(() => { this.flush(); });
  }
}
