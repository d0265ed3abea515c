// What is measured, within a page: operations a second.
import { stores } from './stores.js';

const KEYS = 10_000;
const READ_KEYS = 1000;
const PUT_ROUNDS = 21;
const PUTS_PER_TURN = 100;
const IN_FLIGHT = 64;
/** Reads go on until so much time has passed. */
const READ_MS = 500;
const MANY_KEYS = 100_000;

export const names = Object.keys(stores);

const keyOf = (at) => `key ${String(at).padStart(12, '0')}`;
const pairsOf = (count) => Array.from({ length: count }, (_, at) => [keyOf(at), crypto.getRandomValues(new Uint8Array(100))]);

const rateOf = async (count, work) => {
  const begun = performance.now();
  const done = (await work(begun)) ?? count;
  return (done / (performance.now() - begun)) * 1000;
};

/**
 * The rates of awaited puts, by store and round. They differ less between stores than they drift over time, most of all
 * while the browser is still starting, so the stores take turns.
 */
export const measurePuts = async (chosen) => {
  const opened = [];
  for (const name of chosen) opened.push({ name, store: await stores[name](`put ${name}`), rates: [] });
  const pairs = pairsOf(PUT_ROUNDS * PUTS_PER_TURN);
  for (let round = 0; round < PUT_ROUNDS; round++) {
    const turn = pairs.slice(round * PUTS_PER_TURN, (round + 1) * PUTS_PER_TURN);
    for (const { store, rates } of round % 2 === 0 ? opened : opened.toReversed()) {
      const putAll = async () => {
        for (const [key, value] of turn) await store.put(key, value);
      };
      rates.push(await rateOf(PUTS_PER_TURN, putAll));
    }
  }
  for (const { store } of opened) await store.close();
  return Object.fromEntries(opened.map(({ name, rates }) => [name, rates]));
};

export const measure = async (name) => {
  const pairs = pairsOf(KEYS);
  const rates = {};
  let store = await stores[name](`speed ${name}`);
  rates['64 puts in flight'] = await rateOf(KEYS, async () => {
    let next = 0;
    const lane = async () => {
      while (next < KEYS) await store.put(...pairs[next++]);
    };
    await Promise.all(Array.from({ length: IN_FLIGHT }, lane));
  });
  await store.close();

  store = await stores[name](`bulk ${name}`);
  rates['10,000 at once'] = await rateOf(KEYS, async () => {
    await store.putMany(pairs);
  });
  // Each key has been read before: what is kept in memory is there.
  for (const [key] of pairs.slice(0, READ_KEYS)) await store.get(key);
  rates.get = await rateOf(0, async (begun) => {
    let count = 0;
    while (performance.now() < begun + READ_MS) {
      for (let at = 0; at < 50; at++) await store.get(pairs[(count + at) % READ_KEYS][0]);
      count += 50;
    }
    return count;
  });
  rates['scan of all'] = await rateOf(0, async (begun) => {
    let count = 0;
    while (performance.now() < begun + READ_MS) count += (await store.all()).length;
    return count;
  });
  const [[key, value]] = pairs;
  if ((await store.get(key))?.join() !== value.join()) throw new Error(`${name} has lost a value`);
  await store.close();
  return rates;
};

/** How long it takes to open a store of 100,000 keys, in milliseconds. */
export const openingOf = async (name) => {
  const before = await stores[name](`many ${name}`);
  const pairs = pairsOf(MANY_KEYS);
  for (let at = 0; at < MANY_KEYS; at += KEYS) await before.putMany(pairs.slice(at, at + KEYS));
  await before.close();
  const begun = performance.now();
  const store = await stores[name](`many ${name}`);
  await store.get(keyOf(7));
  const passed = performance.now() - begun;
  await store.close();
  return passed;
};
