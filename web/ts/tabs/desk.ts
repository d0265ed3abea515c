// The owner's side: answers its guests, until they end or it does.
import type { Engine } from '../engine/engine.js';
import { Session } from '../engine/session.js';
import { Server } from '../remote/serve.js';
import type { Replies } from '../remote/wire.js';
import { watchMember, type Member, type Names } from './election.js';
import type { Terms, ToGuest, ToOwner } from './protocol.js';

interface Guest {
  channel: BroadcastChannel;
  server: Server;
  session: Session;
  /** Ends the wait for its end. */
  watch: AbortController;
}

export class Desk {
  readonly #engine: Engine;
  readonly #names: Names;
  readonly #me: Member;
  readonly #ownerSyncs: boolean;
  readonly #guests = new Map<Member, Guest>();

  /** `ownerSyncs`: the store syncs each write by itself. */
  constructor(engine: Engine, names: Names, me: Member, ownerSyncs: boolean) {
    this.#engine = engine;
    this.#names = names;
    this.#me = me;
    this.#ownerSyncs = ownerSyncs;
  }

  welcome(member: Member, { syncs }: Terms): void {
    this.#leave(member);
    const channel = new BroadcastChannel(this.#names.guest(member));
    const watch = new AbortController();
    const say = (message: Replies | { welcome: true }): void => {
      const tagged: ToGuest = { ...message, owner: this.#me };
      if (!watch.signal.aborted) channel.postMessage(tagged);
    };
    const server = new Server(say, true);
    const session = new Session(this.#engine, { syncs: syncs && !this.#ownerSyncs, listener: server });
    this.#guests.set(member, { channel, server, session, watch });
    channel.onmessage = ({ data }: MessageEvent<ToOwner>) => {
      if (data.owner === this.#me) server.receive(data.requests, session);
    };
    watchMember(this.#names, member, watch.signal, () => { this.#leave(member); });
    say({ welcome: true });
  }

  #leave(member: Member): void {
    const guest = this.#guests.get(member);
    if (!guest) return;
    this.#guests.delete(member);
    guest.watch.abort();
    guest.channel.close();
    guest.session.leave();
  }

  /** Takes nothing more, and answers what was taken. */
  async close(): Promise<void> {
    await Promise.all([...this.#guests.values()].map(({ server }) => server.end()));
    this.terminate();
  }

  /** Answers nothing more. The guests turn to the next owner. */
  terminate(): void {
    for (const member of [...this.#guests.keys()]) this.#leave(member);
  }
}
