// What a store promises whose storage is full: in a page, in a worker's files and in Node.
import { check, equal } from './assert.js';

const VALUE_BYTES = 65_536;

/** Bytes that no storage makes shorter. */
export const valueOf = (at, length = VALUE_BYTES) => {
  const bytes = new Uint8Array(length);
  for (let state = at + 1, place = 0; place < length; place++) {
    state = (Math.imul(state, 1_103_515_245) + 12_345) >>> 0;
    bytes[place] = state >>> 16;
  }
  return bytes;
};

const isValue = (found, at, length) => found?.length === length && valueOf(at, length).every((byte, place) => byte === found[place]);

/** Writes until the storage is full or has taken `most`, and gives how many values were taken. */
export const fill = async (store, length = VALUE_BYTES, most = 100_000) => {
  for (let at = 0; at < most; at++) {
    try {
      await store.put(`value ${at}`, valueOf(at, length));
    } catch (error) {
      check(error.code === 'full', `value ${at}: ${error.code} ${error.message}`);
      return at;
    }
  }
  return most;
};

/** All that was taken is there, from value `first` on. */
export const isWhole = async (store, first, count, length = VALUE_BYTES) => {
  for (let at = first; at < count; at++) check(isValue(await store.get(`value ${at}`), at, length), `value ${at} of ${count}`);
  equal(await store.size(), count - first);
};

/** Takes writes again, within a time that a user would wait: at least half of the `count` that it took before it was emptied. */
export const takesWritesAgain = async (store, count = 1, length = VALUE_BYTES) => {
  const until = Date.now() + 30_000;
  for (;;) {
    const taken = await fill(store, length, count);
    await store.clear();
    if (taken * 2 >= count) return taken;
    check(Date.now() < until, `only ${taken} of ${count}`);
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
};
