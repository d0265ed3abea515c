// The source that needs no server: a ring in a worker of this page. It gets time by the page's frames, so it stands still
// while nobody sees it.
import { Frame } from './frame.js';
import type { Call, Calls, FromWorker, Snapshot, ToWorker } from './protocol.js';
import type { Abilities, AskOptions, Asked, NodeView, Pace, Packet, Replay, RingOptions, Setting, Source, Verdict, Word } from './source.js';
import type { TraceRow } from './trace.js';

/** However long a frame took, no more time passes in the next one. */
const FRAME_MS_MAX = 50;
/** Over how long the speed that is reached is measured. */
const MEASURE_MS = 1000;

interface Waiting {
  resolve(value: unknown): void;
  reject(error: Error): void;
}

export class PageRing implements Source {
  readonly can: Abilities = { pace: true, break: true, judge: true };
  messageKinds: readonly string[] = [];
  paceNow: Pace = { isPaused: false, wished: 1, reached: 1 };
  replayNow: Replay | undefined;
  readonly #worker: Worker;
  readonly #waiting = new Map<number, Waiting>();
  readonly #listeners = new Set<(frame: Frame, rows: readonly TraceRow[]) => void>();
  readonly #onFailure: (why: string) => void;
  #lastCall = 0;
  #isOpen = false;
  #isDrawing = false;
  #lastFrameAt = 0;
  /** A picture is wanted though time stands still. */
  #isStale = true;
  #measured = { sinceMs: 0, passedMs: 0 };

  constructor(onFailure: (why: string) => void) {
    this.#onFailure = onFailure;
    this.#worker = new Worker(new URL('./ring.worker.ts', import.meta.url), { type: 'module' });
    this.#worker.onmessage = ({ data }: MessageEvent<FromWorker>) => { this.#hear(data); };
    this.#worker.onerror = (event) => { onFailure(event.message || 'the Web Worker failed to start'); };
    const tick = (at: number): void => {
      this.#tick(at);
      requestAnimationFrame(tick);
    };
    requestAnimationFrame(tick);
  }

  #send(message: ToWorker): void {
    this.#worker.postMessage(message);
  }

  #call<Name extends keyof Calls>(name: Name, ...given: Parameters<Calls[Name]>): Promise<ReturnType<Calls[Name]>> {
    const id = (this.#lastCall += 1);
    this.#send({ id, call: { name, given } as Call });
    return new Promise((resolve, reject) => {
      this.#waiting.set(id, { resolve: resolve as (value: unknown) => void, reject });
    });
  }

  #hear(message: FromWorker): void {
    if ('snapshot' in message) this.#show(message.snapshot);
    else if ('messageKinds' in message) this.messageKinds = message.messageKinds;
    else if ('failed' in message) this.#onFailure(message.failed);
    else {
      const waiting = this.#waiting.get(message.id);
      this.#waiting.delete(message.id);
      if (message.error === undefined) waiting?.resolve(message.value);
      else waiting?.reject(new Error(message.error));
    }
  }

  /** Asks for the next picture, unless the last one is still awaited: a slow ring is not asked faster than it answers. */
  #tick(at: number): void {
    if (this.#isDrawing || !this.#isOpen) return;
    const passed = Math.min(at - this.#lastFrameAt, FRAME_MS_MAX);
    this.#lastFrameAt = at;
    const { isPaused, wished } = this.paceNow;
    if (isPaused && !this.#isStale) return;
    this.#isStale = false;
    this.#isDrawing = true;
    this.#send({ passMs: isPaused ? 0 : passed * wished });
  }

  #show({ frame, rows, passedMs, replay }: Snapshot): void {
    this.#isDrawing = false;
    this.#measure(passedMs);
    const wasDone = this.replayNow?.isDone ?? true;
    this.replayNow = replay;
    // Whoever follows a link sees the moment that it is about.
    if (replay?.isDone && !wasDone) this.pause(true);
    const picture = new Frame(frame);
    for (const hear of this.#listeners) hear(picture, rows);
  }

  #measure(passedMs: number): void {
    const now = performance.now();
    this.#measured.passedMs += passedMs;
    const wallMs = now - this.#measured.sinceMs;
    if (wallMs < MEASURE_MS) return;
    // A pause in between says nothing about the machine.
    if (wallMs < 2 * MEASURE_MS) this.paceNow = { ...this.paceNow, reached: this.#measured.passedMs / wallMs };
    this.#measured = { sinceMs: now, passedMs: 0 };
  }

  listen(hear: (frame: Frame, rows: readonly TraceRow[]) => void): () => void {
    this.#listeners.add(hear);
    return () => this.#listeners.delete(hear);
  }

  async #change<T>(work: Promise<T>): Promise<T> {
    try {
      return await work;
    } finally {
      this.#isStale = true;
    }
  }

  async #begin(opening: Promise<void>): Promise<void> {
    await this.#change(opening);
    this.#isOpen = true;
    this.replayNow = undefined;
    this.pause(false);
  }

  ask(words: readonly Word[], options: AskOptions = {}): Promise<Asked> {
    return this.#change(this.#call('ask', words, options));
  }
  inspect(node: number): Promise<NodeView> { return this.#call('inspect', node); }
  packet(id: number): Promise<Packet | undefined> { return this.#call('packet', id); }
  setting(): Promise<Setting> { return this.#call('setting'); }
  act(action: string): Promise<void> { return this.#change(this.#call('act', action)); }
  price(action: string): Promise<string | undefined> { return this.#call('price', action); }
  check(): Promise<Verdict> { return this.#call('check'); }
  open(options: RingOptions): Promise<void> { return this.#begin(this.#call('open', options)); }
  replay(script: string): Promise<void> { return this.#begin(this.#call('replay', script)); }
  record(): Promise<{ script: string; traceHash: string }> { return this.#call('record'); }
  step(): Promise<void> { return this.#change(this.#call('step')); }

  pace(speed: number): void {
    this.paceNow = { ...this.paceNow, wished: speed };
    this.#measured = { sinceMs: performance.now(), passedMs: 0 };
  }

  pause(isPaused: boolean): void {
    this.paceNow = { ...this.paceNow, isPaused };
    this.#isStale = true;
    this.#measured = { sinceMs: performance.now(), passedMs: 0 };
  }
}
