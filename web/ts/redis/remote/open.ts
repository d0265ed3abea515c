// Chooses where a browser's server runs: in this thread, in a worker, or in whichever tab owns it.
import { forWorker } from '../../remote/start-worker.js';
import { TrilithError } from '../../store/errors.js';
import type { EngineSettings } from '../../store/options.js';
import { canShare } from '../../tabs/election.js';
import { namesOf } from '../../tabs/protocol.js';
import type { Backend } from '../backend.js';
import type { Config } from '../create.js';
import { Engine } from '../engine.js';
import { Multiplexer } from './multiplexer.js';
import { SharedBackend } from './shared.js';
import { startHost } from './start-host.js';

/** The engine recognizes a plain store's data, but cannot read it while that store is open. */
const checkNoPlainStore = async (settings: EngineSettings): Promise<void> => {
  const { held = [] } = await navigator.locks.query();
  if (!held.some(({ name }) => name === namesOf(settings).owner)) return;
  throw new TrilithError('invalid', `"${settings.name}" is open as a plain store, and a Redis server needs a name of its own`);
};

const openUnshared = async (config: Config): Promise<Backend> => {
  const multiplexer = new Multiplexer();
  const { stop, closed } = await startHost(config, multiplexer);
  closed.then(
    () => { multiplexer.close(); },
    (error: unknown) => { multiplexer.close(TrilithError.from(error)); },
  );
  return { connect: (events) => multiplexer.connect(events), advanceClock: (ms) => multiplexer.advanceClock(ms), stop, closed };
};

export const openBackend = async (given: Config): Promise<Backend> => {
  const config = given.platform.worker ? { ...given, settings: forWorker(given.settings) } : given;
  const { platform, settings } = config;
  if (settings.storage !== 'memory' && canShare()) {
    await checkNoPlainStore(settings);
    if (settings.shared) return SharedBackend.open(config);
  }
  return platform.worker ? openUnshared(config) : Engine.open(platform, settings);
};
