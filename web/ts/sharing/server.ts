// Redis servers that share one backend within a process.
import type { Backend, Link, LinkEvents, Peer } from '../redis/backend.js';
import type { Address, Listen } from '../redis/server.js';
import { TrilithError } from '../store/errors.js';
import type { Durability, EngineSettings } from '../store/options.js';
import { sharedNameOf } from './name.js';
import { Reference, type Resource } from './registry.js';

/** The registered resource. It owns the listeners, so that a reloaded module can listen on the same port again. */
class SharedServer implements Resource {
  readonly backend: Backend;
  readonly durability: Durability;
  readonly #addresses = new Map<number, Promise<Address>>();
  #hasClosed = false;

  constructor(backend: Backend, durability: Durability) {
    this.backend = backend;
    this.durability = durability;
    const onClosed = (): void => { this.#hasClosed = true; };
    backend.closed.then(onClosed, onClosed);
  }

  listen(listen: Listen, port: number): Promise<Address> {
    const known = this.#addresses.get(port);
    if (known) return known;
    const address = listen(this.backend, port);
    this.#addresses.set(port, address);
    // Port 0 asks for a new one each time.
    address.finally(() => this.#addresses.delete(port)).then(({ port: bound }) => this.#addresses.set(bound, address), () => {});
    return address;
  }

  async isUsable(): Promise<boolean> {
    if (!this.#hasClosed && (await this.backend.isServing?.().catch(() => false)) !== false) return true;
    // Its successor needs the directory and the ports.
    await this.backend.closed.catch(() => {});
    return false;
  }

  close(): Promise<void> {
    this.backend.stop();
    return this.backend.closed;
  }
}

/** One server's use of a shared backend. The last to stop also stops the backend. */
export class SharedServerBackend implements Backend {
  readonly closed: Promise<void>;
  readonly #reference: Reference<SharedServer>;
  #onStop!: (released: Promise<void>) => void;

  private constructor(reference: Reference<SharedServer>) {
    this.#reference = reference;
    this.closed = Promise.race([reference.resource.backend.closed, new Promise<void>((resolve) => (this.#onStop = resolve))]);
    // After SHUTDOWN or a failure, the registry must not keep the server's memory.
    this.closed.finally(() => reference.release()).catch(() => {});
  }

  static async open(settings: EngineSettings, openBackend: () => Promise<Backend>): Promise<SharedServerBackend> {
    const { durability } = settings;
    const reference = await Reference.acquire(`server ${sharedNameOf(settings)}`, async () => new SharedServer(await openBackend(), durability));
    const actual = reference.resource.durability;
    if (actual === durability) return new SharedServerBackend(reference);
    await reference.release();
    throw new TrilithError('invalid', `the server is already open with durability "${actual}", and cannot be shared with "${durability}"`);
  }

  connect(events: LinkEvents, peer?: Peer): Link {
    return this.#reference.resource.backend.connect(events, peer);
  }

  listen(listen: Listen, port: number): Promise<Address> {
    return this.#reference.resource.listen(listen, port);
  }

  advanceClock(ms: number): Promise<void> {
    return this.#reference.resource.backend.advanceClock(ms);
  }

  countBlockedClients(): number {
    return this.#reference.resource.backend.countBlockedClients?.() ?? 0;
  }

  stop(): void {
    this.#onStop(this.#reference.release());
  }
}
