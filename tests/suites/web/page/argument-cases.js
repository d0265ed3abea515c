// What a store makes of ranges and options, wherever it lies.
import { equal, fails } from './assert.js';

const KEYS = ['a/1', 'a/2', 'b/1', 'c/1'];

const filled = async (open) => {
  const store = await open();
  await store.batch(KEYS.map((key) => ({ type: 'put', key, value: 1 })));
  return store;
};

const keysOf = async (from, range) => {
  const found = [];
  for await (const key of from.keys(range)) found.push(key);
  return found;
};

export const a_key_in_the_place_of_a_range_is_a_prefix = async ({ open }) => {
  const store = await filled(open);
  equal(await store.size('a/'), 2);
  equal(await keysOf(store, 'a/'), ['a/1', 'a/2']);
  equal(await keysOf(await store.snapshot(), 'b'), ['b/1']);
  await store.clear('a/');
  equal(await keysOf(store), ['b/1', 'c/1']);
  await store.clear(Uint8Array.of(0x62));
  equal(await keysOf(store), ['c/1']);
  await store.clear();
  equal(await store.size(), 0);
  await store.close();
};

export const what_is_not_understood_is_rejected_and_changes_nothing = async ({ open }) => {
  const store = await filled(open);
  const ranges = [{ prefx: 'a/' }, { prefix: null }, { start: 'a' }, null, 7, true, ['a/1'], [], /^a/, new Set(['a/1']), Promise.resolve('a/'), () => 'a/'];
  ranges.push(await store.snapshot(), new (class { toString() { return 'a/'; } })());
  for (const range of ranges) {
    for (const call of ['clear', 'size', 'scan', 'keys', 'values']) await fails(() => store[call](range), 'invalid');
  }
  const calls = [
    () => store.clear({ prefix: 'a/', limit: 1 }),
    () => store.clear('a', 'b'),
    () => store.scan({ reverse: 'false' }),
    () => store.batch([{ type: 'delete', key: 'a/1' }, { type: 'clear', key: 'b/1' }]),
    () => store.batch([{ type: 'put', key: 'new', value: 1, ttlMs: 5 }]),
    () => store.batch([{ type: 'put', key: 'new', value: 1 }], { ttl: 5 }),
    () => store.batch({ type: 'delete', key: 'a/1' }),
    () => store.batch([undefined]),
    () => store.put('new', 1, 5000),
    () => store.put('new', 1, { tll: 5000 }),
    () => store.compareAndSet('new', undefined, 1, 5000),
    () => store.delete('a/1', 'a/2'),
    () => store.getMany('a/1'),
    () => store.watch('a/', { prefix: 'b/' }),
    () => store.export({ prefix: 'a/' }),
    () => store.destroy('a/'),
    () => open({ durabilty: 'always' }),
    () => open({ keys: 'buffer' }),
  ];
  for (const call of calls) await fails(call, 'invalid');
  equal(await keysOf(store), KEYS);
  await store.close();
};
