// Asks all nodes how they are, again and again: the one that the page came from, and through it the others.
import type { Reply } from '../source.js';
import { Link, type Credentials } from './link.js';
import { textIn } from './resp.js';
import type { Copy, Member, Status } from './status.js';
import { surveyOf, type Heard, type Seen, type Survey } from './survey.js';

const EVERY_MS = 1000;
/** How often to check whether the connection has opened. */
const CONNECTING_MS = 50;
/** Who has not answered by then is not waited for. */
const PATIENCE_MS = 2500;

const inTime = <T>(asked: Promise<T>): Promise<T> =>
  new Promise((resolve, reject) => {
    const timer = setTimeout(() => { reject(new Error(`no reply from the node within ${PATIENCE_MS / 1000} s`)); }, PATIENCE_MS);
    asked.then(resolve, reject).finally(() => { clearTimeout(timer); });
  });

const infoIn = (reply: Reply): Map<string, string> =>
  new Map(textIn(reply).split('\r\n').filter((line) => line.includes(':')).map((line) => {
    const at = line.indexOf(':');
    return [line.slice(0, at), line.slice(at + 1)];
  }));

const hear = async (link: Link): Promise<Heard> => {
  const askedMs = performance.now();
  // Alone, or its reply would wait for the rest of the pipeline.
  await inTime(link.ask('PING'));
  const pingMs = performance.now() - askedMs;
  const [status, copies, info] = await inTime(Promise.all([link.ask('RING', 'STATUS'), link.ask('RING', 'RANGES'), link.ask('INFO')]));
  return { status: JSON.parse(textIn(status)) as Status, copies: JSON.parse(textIn(copies)) as Copy[], info: infoIn(info), pingMs };
};

export class Watch {
  /** To the node that the page came from. */
  readonly own: Link;
  readonly #credentials: () => Credentials | undefined;
  readonly #others = new Map<string, Link>();
  readonly #numbers = new Map<string, number>();
  readonly #tell: (survey: Survey) => void;
  readonly #fail: (why: string) => void;

  constructor(credentials: () => Credentials | undefined, tell: (survey: Survey) => void, fail: (why: string) => void) {
    this.#credentials = credentials;
    this.own = new Link('resp', credentials);
    this.#tell = tell;
    this.#fail = fail;
    void this.#go();
  }

  /** The way to a node, by its id. */
  link(id: string | undefined): Link {
    return this.#others.get(id ?? '') ?? this.own;
  }

  /** Says to every node who the visitor is. */
  greet(): void {
    for (const link of [this.own, ...this.#others.values()]) {
      if (link.state.peek().is === 'locked') void link.greet();
    }
  }

  async #go(): Promise<void> {
    for (;;) {
      // Nobody looks at a hidden page.
      if (!document.hidden && this.own.state.peek().is === 'open') {
        await this.#look().catch((error: unknown) => { this.#fail((error as Error).message); });
      }
      await new Promise((resolve) => setTimeout(resolve, this.own.state.peek().is === 'open' ? EVERY_MS : CONNECTING_MS));
    }
  }

  async #look(): Promise<void> {
    const own = await hear(this.own);
    const { me, members } = own.status;
    this.#meet(me, members);
    const nodes = await Promise.all(members.map(async (member): Promise<Seen> => {
      const number = this.#numbers.get(member.id)!;
      try {
        const heard = member.id === me ? own : await hear(this.link(member.id));
        return { number, member, heard, why: '', isDown: false };
      } catch (error) {
        return { number, member, heard: undefined, why: (error as Error).message, isDown: member.silent };
      }
    }));
    this.#tell(surveyOf(performance.now(), own.status, nodes.sort((one, other) => one.number - other.number)));
  }

  /** Numbers come from the order of addresses; who joins later has the next one. */
  #meet(me: string, members: readonly Member[]): void {
    const inOrder = members.toSorted((one, other) => one.address.localeCompare(other.address, 'en', { numeric: true }));
    for (const { id } of inOrder) {
      if (!this.#numbers.has(id)) this.#numbers.set(id, this.#numbers.size + 1);
      if (id !== me && !this.#others.has(id)) this.#others.set(id, new Link(`resp/${id}`, this.#credentials));
    }
    for (const [id, link] of this.#others) {
      if (members.some((member) => member.id === id)) continue;
      link.end();
      this.#others.delete(id);
    }
  }
}
