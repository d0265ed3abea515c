// A connection to a node, for as long as the page is open. When it is lost it comes back by itself.
import { signal } from '@preact/signals';
import type { Reply, Word } from '../source.js';
import { Parser } from './parser.js';
import { encode, pairsIn, Refusal, textIn } from './resp.js';

export interface Credentials {
  user: string;
  password: string;
}

export interface LinkState {
  /** `locked`: the node wants a password, or another one. */
  is: 'connecting' | 'open' | 'locked' | 'lost';
  /** What keeps it from being open, in words. */
  why: string;
}

/** The node takes no longer messages. */
const MESSAGE_BYTES_MAX = 65_536;
const RETRY_MS_MIN = 250;
const RETRY_MS_MAX = 8_000;
const LOST = 'connection lost';
const LOST_IN_FLIGHT = 'connection lost before the reply arrived; the outcome is unknown';

interface Options {
  /** Receives messages that answer no command, such as the output of MONITOR. */
  hear?: (reply: Reply) => void;
  /** Selected on every connection, before any command. */
  database?: number;
}

interface Waiting {
  maxStringBytes: number;
  resolve(reply: Reply): void;
  reject(error: Error): void;
}

export class Link {
  readonly state = signal<LinkState>({ is: 'connecting', why: '' });
  /** How often the connection was lost, and with it all that the node knew of it. */
  losses = 0;
  /** The node's ID for the current connection. */
  clientId = '';
  readonly #database: number;
  readonly #path: string;
  readonly #credentials: () => Credentials | undefined;
  readonly #hear: (reply: Reply) => void;
  #socket: WebSocket | undefined;
  #waiting: Waiting[] = [];
  readonly #unsent: (readonly Word[])[] = [];
  #failures = 0;
  #timer: ReturnType<typeof setTimeout> | undefined;
  #isEnded = false;
  /** Over once it is known whether the node lets the page in. */
  readonly #isKnown: Promise<void>;
  #tellKnown = (): void => {};

  constructor(path: string, credentials: () => Credentials | undefined, { hear = () => {}, database = 0 }: Options = {}) {
    this.#database = database;
    this.#path = path;
    this.#credentials = credentials;
    this.#hear = hear;
    this.#isKnown = new Promise((resolve) => { this.#tellKnown = resolve; });
    this.#connect();
  }

  /** Rejects with a `Refusal` if the node refuses, and with another error if it is not heard. */
  ask(...words: Word[]): Promise<Reply> {
    return this.askTruncated(Infinity, words);
  }

  /** Keeps only the beginning of longer strings in the reply; see `isTruncated`. */
  async askTruncated(maxStringBytes: number, words: readonly Word[]): Promise<Reply> {
    await this.#isKnown;
    const { is, why } = this.state.peek();
    if (is !== 'open') throw new Error(why || 'authentication required');
    return this.#send(words, maxStringBytes);
  }

  /** Says who the visitor is. */
  async greet(): Promise<void> {
    const who = this.#credentials();
    try {
      const hello = await this.#send(['HELLO', '3', ...(who ? ['AUTH', who.user, who.password] : []), 'SETNAME', 'console']);
      this.clientId = textIn(pairsIn(hello).get('id'));
      if (this.#database !== 0) await this.#send(['SELECT', String(this.#database)]);
      this.#failures = 0;
      this.state.value = { is: 'open', why: '' };
    } catch (error) {
      // What is lost is seen to where it is noticed.
      if (!(error instanceof Refusal)) return;
      const isLocked = /^(NOAUTH|WRONGPASS)/.test(error.message);
      this.state.value = { is: isLocked ? 'locked' : 'lost', why: who || !isLocked ? error.message : '' };
      if (!isLocked) this.#socket?.close();
    } finally {
      this.#tellKnown();
    }
  }

  /** Closes the connection for good. Commands without a reply fail with `why`. */
  end(why = LOST_IN_FLIGHT): void {
    this.#isEnded = true;
    clearTimeout(this.#timer);
    this.#socket?.close();
    this.#rejectWaiting(why);
    this.state.value = { is: 'lost', why: LOST };
    this.#tellKnown();
  }

  #rejectWaiting(why: string): void {
    this.losses += 1;
    for (const { reject } of this.#waiting.splice(0)) reject(new Error(why));
  }

  #send(words: readonly Word[], maxStringBytes = Infinity): Promise<Reply> {
    return new Promise((resolve, reject) => {
      if (this.#socket?.readyState !== WebSocket.OPEN) return reject(new Error(LOST));
      this.#waiting.push({ maxStringBytes, resolve, reject });
      if (this.#unsent.push(words) === 1) queueMicrotask(() => { this.#flush(); });
    });
  }

  /** Commands that are issued together share messages, each of which costs far more than a command. */
  #flush(): void {
    const bytes = encode(this.#unsent.splice(0));
    for (let at = 0; at < bytes.length; at += MESSAGE_BYTES_MAX) this.#socket?.send(bytes.slice(at, at + MESSAGE_BYTES_MAX));
  }

  #connect(): void {
    if (this.#isEnded) return;
    const url = new URL(this.#path, location.href);
    const socket = new WebSocket(url.href.replace(/^http/, 'ws'));
    const parser = new Parser({
      maxStringBytes: () => this.#waiting[0]?.maxStringBytes ?? Infinity,
      push: this.#hear,
      reply: (reply) => {
        const asked = this.#waiting.shift();
        if (reply instanceof Error) asked?.reject(reply);
        else (asked?.resolve ?? this.#hear)(reply);
      },
    });
    let wasOpen = false;
    socket.binaryType = 'arraybuffer';
    socket.onopen = () => {
      wasOpen = true;
      void this.greet();
    };
    socket.onmessage = ({ data }) => { parser.feed(new Uint8Array(data as ArrayBuffer)); };
    socket.onclose = () => { void this.#lose(url, wasOpen); };
    this.#socket = socket;
  }

  async #lose(url: URL, wasOpen: boolean): Promise<void> {
    if (this.#isEnded) return;
    this.#rejectWaiting(LOST_IN_FLIGHT);
    this.#failures += 1;
    const known = this.state.peek().is === 'lost' ? this.state.peek().why : '';
    this.state.value = { is: 'lost', why: wasOpen ? known || LOST : ((await refusalOf(url)) ?? 'connection failed') };
    this.#tellKnown();
    // So that not all pages come back at the same moment.
    const waitMs = Math.min(RETRY_MS_MAX, RETRY_MS_MIN * 2 ** this.#failures) * (0.75 + Math.random() / 2);
    this.#timer = setTimeout(() => { this.#connect(); }, waitMs);
  }
}

/** Browsers do not tell why a WebSocket was refused; the same path says it to who asks without one. */
const refusalOf = async (url: URL): Promise<string | undefined> => {
  try {
    const response = await fetch(url);
    return response.status === 403 || response.status === 404 ? (await response.text()).trim() : undefined;
  } catch {
    return undefined;
  }
};
