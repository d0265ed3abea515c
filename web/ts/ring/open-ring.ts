// Opens rings: each in an instance of its own.
import { instantiate } from '../engine/instance.js';
import { moduleOf, type ModuleLoader } from '../engine/module.js';
import type { Ring as Inner } from '../wasm-ring/types.js';
import { makeInstance, type Instance } from '../wasm-ring/instance.js';
import { checkChoice, checkProperties } from '../store/arguments.js';
import { TrilithError } from '../store/errors.js';
import { inIndexedDb, Keeper, type RingStorage } from './kept.js';
import type { RingKeeping, RingOptions, RingSetup } from './options.js';
import { Ring } from './ring.js';

const SETUP = ['time', 'speed', 'wasm', 'onAdvance'];
const OPTIONS = ['nodes', 'n', 'w', 'r', 'seed', 'sync', 'memoryBytes', 'memtableBytes', 'archive', 'storage', 'name', ...SETUP];

const opened = async (
  loader: ModuleLoader,
  setup: RingSetup,
  make: (instance: Instance) => Inner,
  storage?: RingStorage,
) => {
  checkProperties(setup, SETUP, 'options');
  checkChoice('time', setup.time, ['virtual', 'told', 'wall']);
  const module = await moduleOf(setup.wasm, loader);
  let ring: Ring | undefined;
  const { instance } = await instantiate(makeInstance, module, (message) => ring?.poison(message));
  const names = {
    events: new Map(instance.Ring.eventKinds() as [number, string][]),
    messages: instance.Ring.messageKinds() as string[],
    columns: instance.Ring.eventColumns(),
  };
  try {
    const inner = make(instance);
    ring = new Ring(inner, names, setup, storage && new Keeper(storage, () => inner.script()));
    return ring;
  } catch (error) {
    throw new TrilithError('invalid', (error as Error).message, { cause: error });
  }
};

const storageOf = ({ storage = 'memory', name = 'ring' }: RingKeeping): RingStorage | undefined => {
  if (storage === 'memory') return undefined;
  if (storage === 'indexeddb') return inIndexedDb(name);
  if (typeof storage === 'object') return storage;
  const choices = '"memory", "indexeddb" or { load, save }';
  throw new TrilithError('invalid', `storage must be ${choices}, got ${JSON.stringify(storage)}`);
};

export const ringOpener = (loader: ModuleLoader) => ({
  openRing: async (given: RingOptions & RingSetup & RingKeeping = {}): Promise<Ring> => {
    checkProperties(given, OPTIONS, 'options');
    const { time, speed, wasm, onAdvance, storage: place, name, ...options } = given;
    const storage = storageOf({ storage: place, name });
    const script = await storage?.load();
    const make = ({ Ring }: Instance): Inner => (script === undefined ? Ring.open(options) : Ring.replay(script));
    return opened(loader, { time, speed, wasm, onAdvance }, make, storage);
  },
  replayRing: (script: string, setup: RingSetup = {}): Promise<Ring> =>
    opened(loader, setup, (instance) => instance.Ring.replay(script)),
});

/** The type of `openRing`. */
export type OpenRing = ReturnType<typeof ringOpener>['openRing'];
/** The type of `replayRing`. */
export type ReplayRing = ReturnType<typeof ringOpener>['replayRing'];
