// With which ring a visit begins: the one that the address tells, or a fresh one under a gentle load.
import { counted } from '../parts/units.js';
import { fromHash } from '../source/script.js';
import type { RingOptions } from '../source/source.js';
import type { Model } from './model.js';

/** Packets take up to so much longer than in one room: as between continents, and slow enough to be seen. */
export const DELAY_MS = 120;
/** Virtual milliseconds for each on the wall. */
export const SPEED = 0.25;
/** Small memtables: one is full, and becomes a table, every few seconds. */
export const MEMTABLE_BYTES = 16_384;
/** About 20 a second on the wall. */
export const LOAD = 'load 80 200 uniform 0 16';

export const openFresh = (model: Model, options: RingOptions = {}): Promise<void> =>
  model.begin(async () => {
    model.scenario.value = undefined;
    model.source.pace(SPEED);
    await model.source.open({ archive: true, memtableBytes: MEMTABLE_BYTES, seed: 1 + Math.floor(Math.random() * 9999), ...options });
    await model.source.act(`delay ${DELAY_MS}`);
    await model.source.act(LOAD);
  });

export const playScenario = (model: Model, script: string): Promise<void> =>
  model.begin(async () => {
    model.scenario.value = script;
    model.source.pace(SPEED);
    await model.source.replay(script);
  });

export const openFromAddress = async (model: Model): Promise<void> => {
  const hash = location.hash.slice(1);
  if (hash.startsWith('run=')) {
    return model.begin(async () => {
      model.source.pace(1);
      await model.source.replay(fromHash(hash.slice('run='.length)));
    });
  }
  const seed = Number(new URLSearchParams(location.search).get('seed'));
  await openFresh(model, seed > 0 ? { seed } : {});
  if (model.hasFailed.peek()) return;
  const restored = await model.session.restore();
  if (restored > 0) model.log.say(model.nowMs.peek(), `Restored ${counted(restored, 'key')} from your last visit.`, 'good');
};
