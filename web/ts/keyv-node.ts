// A store for Keyv, in Node.
import { KeyvAdapter, type KeyvTrilithOptions } from './keyv/adapter.js';
import { open } from './node.js';
import type { Store } from './store/store.js';

export type { KeyvEntry, KeyvTrilithOptions } from './keyv/adapter.js';

/** A storage adapter for Keyv 5 and 6: `new Keyv({ store: new KeyvTrilith('cache') })`. */
export class KeyvTrilith extends KeyvAdapter {
  /**
   * @param store The name of a store, which is opened on first use, or a store that is already open.
   * @param options Options for `open`. Ignored if `store` is already open.
   */
  constructor(store: string | Store<unknown>, options: KeyvTrilithOptions = {}) {
    // Each Keyv namespace has its own adapter. Stores in memory stay separate, as their name is not a location.
    super((name, more) => open(name, { ...more, shared: more.shared ?? more.storage !== 'memory' }), store, options);
  }
}
