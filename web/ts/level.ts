// A store as an abstract-level database. Needs the package abstract-level.
import { LevelDatabase, type LevelOptions } from './level/database.js';
import { open } from './index.js';

export type { LevelOptions, StoreOptions } from './level/database.js';

/** An abstract-level database backed by a Trilith store. Requires the `abstract-level` package. */
export class TrilithLevel<K = string, V = string> extends LevelDatabase<K, V> {
  /**
   * @param location The name of the store. In Node, the path of its data directory.
   * @param options The options of abstract-level, plus `store` for Trilith's own.
   */
  constructor(location: string, options?: LevelOptions<K, V>) {
    super((name, given) => open(name, given), location, options);
  }
}
