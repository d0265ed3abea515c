// A connection to a node, for as long as the page is open. When it is lost it comes back by itself.
import { signal } from '@preact/signals';
import type { Reply, Word } from '../source.js';
import { encode, Push, Refusal, Replies } from './resp.js';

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

interface Waiting {
  resolve(reply: Reply): void;
  reject(error: Error): void;
}

export class Link {
  readonly state = signal<LinkState>({ is: 'connecting', why: '' });
  /** How often the connection was lost, and with it all that the node knew of it. */
  losses = 0;
  readonly #path: string;
  readonly #credentials: () => Credentials | undefined;
  readonly #hear: (reply: Reply) => void;
  #socket: WebSocket | undefined;
  #waiting: Waiting[] = [];
  #failures = 0;
  #timer: ReturnType<typeof setTimeout> | undefined;
  #isEnded = false;
  /** Over once it is known whether the node lets the page in. */
  readonly #isKnown: Promise<void>;
  #tellKnown = (): void => {};

  /** `hear` is told what nobody has asked for, such as the lines behind MONITOR's answer. */
  constructor(path: string, credentials: () => Credentials | undefined, hear: (reply: Reply) => void = () => {}) {
    this.#path = path;
    this.#credentials = credentials;
    this.#hear = hear;
    this.#isKnown = new Promise((resolve) => { this.#tellKnown = resolve; });
    this.#connect();
  }

  /** Rejects with a `Refusal` if the node refuses, and with another error if it is not heard. */
  async ask(...words: Word[]): Promise<Reply> {
    await this.#isKnown;
    const { is, why } = this.state.peek();
    if (is !== 'open') throw new Error(why || 'authentication required');
    return this.#send(words);
  }

  /** Says who the visitor is. */
  async greet(): Promise<void> {
    const who = this.#credentials();
    try {
      await this.#send(['HELLO', '3', ...(who ? ['AUTH', who.user, who.password] : []), 'SETNAME', 'console']);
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

  end(): void {
    this.#isEnded = true;
    clearTimeout(this.#timer);
    this.#socket?.close();
  }

  #send(words: readonly Word[]): Promise<Reply> {
    const bytes = encode(words);
    return new Promise((resolve, reject) => {
      if (this.#socket?.readyState !== WebSocket.OPEN) return reject(new Error(LOST));
      this.#waiting.push({ resolve, reject });
      for (let at = 0; at < bytes.length; at += MESSAGE_BYTES_MAX) {
        this.#socket.send(bytes.slice(at, at + MESSAGE_BYTES_MAX));
      }
    });
  }

  #connect(): void {
    const url = new URL(this.#path, location.href);
    const socket = new WebSocket(url.href.replace(/^http/, 'ws'));
    const replies = new Replies();
    let wasOpen = false;
    socket.binaryType = 'arraybuffer';
    socket.onopen = () => {
      wasOpen = true;
      void this.greet();
    };
    socket.onmessage = ({ data }) => {
      replies.add(new Uint8Array(data as ArrayBuffer));
      for (let reply = replies.next(); reply !== undefined; reply = replies.next()) {
        if (reply instanceof Push) {
          this.#hear(reply.items);
          continue;
        }
        const asked = this.#waiting.shift();
        if (reply instanceof Refusal) asked?.reject(reply);
        else if (asked) asked.resolve(reply);
        else this.#hear(reply);
      }
    };
    socket.onclose = () => { void this.#lose(url, wasOpen); };
    this.#socket = socket;
  }

  async #lose(url: URL, wasOpen: boolean): Promise<void> {
    this.losses += 1;
    for (const { reject } of this.#waiting.splice(0)) reject(new Error(LOST_IN_FLIGHT));
    if (this.#isEnded) return;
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
