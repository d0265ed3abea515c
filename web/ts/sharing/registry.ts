// Reference-counted resources that are shared by name within a process.
//
// The registry is a property of the global object, so that it survives hot reloading and serves all copies of the package.
// Those may be of different versions: change `REGISTRY` with any incompatible change to an entry or its resources.

const REGISTRY = Symbol.for('trilith.registry.1');

export interface Resource {
  /** Whether it can still serve requests. Otherwise its name passes to a new resource. */
  isUsable(): Promise<boolean>;
  close(): Promise<void>;
}

interface Entry<T> {
  opened: Promise<T>;
  references: number;
  /** Set by the last release. Resolves when the name is free. */
  closed?: Promise<void>;
}

type Entries<T> = Map<string, Entry<T>>;

const entriesOf = <T>(): Entries<T> => ((globalThis as { [REGISTRY]?: Entries<T> })[REGISTRY] ??= new Map<string, Entry<T>>());

/** One reference to a shared resource. */
export class Reference<T extends Resource> {
  readonly resource: T;
  readonly #entry: Entry<T>;
  readonly #unregister: () => void;
  #released: Promise<void> | undefined;

  private constructor(resource: T, entry: Entry<T>, unregister: () => void) {
    this.resource = resource;
    this.#entry = entry;
    this.#unregister = unregister;
  }

  /** Returns a reference to the resource with this name, which `open` creates if there is none. */
  static async acquire<T extends Resource>(name: string, open: () => Promise<T>): Promise<Reference<T>> {
    const entries = entriesOf<T>();
    for (;;) {
      const existing = entries.get(name);
      if (existing?.closed) {
        await existing.closed;
        continue;
      }
      const entry = existing ?? { opened: open(), references: 0 };
      const unregister = (): void => { if (entries.get(name) === entry) entries.delete(name); };
      entries.set(name, entry);
      entry.references += 1;
      entry.opened.catch(unregister);
      const reference = new Reference(await entry.opened, entry, unregister);
      if (!existing || (await reference.resource.isUsable())) return reference;
      unregister();
      await reference.release().catch(() => {});
    }
  }

  /** Whether no other reference needs the resource. */
  get isLast(): boolean {
    return this.#entry.references === (this.#released ? 0 : 1);
  }

  /** Drops the reference, and closes the resource if it was the last. */
  release(): Promise<void> {
    if (this.#released) return this.#released;
    if (--this.#entry.references > 0) return (this.#released = Promise.resolve());
    this.#released = this.resource.close();
    this.#entry.closed = this.#released.then(this.#unregister, this.#unregister);
    return this.#released;
  }
}
