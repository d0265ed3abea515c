// What becomes of values of every kind, wherever a store lies.
import { check, equal, fails } from './assert.js';
import { CARRIED, shape } from './value-kinds.js';

export const what_structured_clone_carries_comes_back_as_it_was = async ({ open }) => {
  const store = await open();
  const watch = store.watch('all');
  await watch.ready;
  for (const [name, value] of Object.entries(CARRIED)) {
    for (const given of [value, { a: [value], 'b c': value }]) {
      await store.put(name, given);
      equal(await shape(await store.get(name)), await shape(given), name);
    }
  }
  await store.put('all', CARRIED);
  equal(await shape((await watch.next()).value.value), await shape(CARRIED), 'watched');
  for await (const scanned of store.values({ prefix: 'all' })) equal(await shape(scanned), await shape(CARRIED), 'scanned');
  equal(await store.compareAndSet('date', { a: [CARRIED.date], 'b c': CARRIED.date }, CARRIED.blob), true);
  equal(await (await store.get('date')).text(), 'hello');
  await store.close();
};

export const what_cannot_be_stored_is_refused_by_its_type_and_place = async ({ open }) => {
  const store = await open();
  const refused = [
    [() => 1, 'of type function;'],
    [{ on: [{ click() {} }] }, 'function at .on[0].click'],
    [{ 'a b': Symbol('x') }, 'symbol at ["a b"]'],
    [{ later: Promise.resolve() }, 'Promise at .later'],
    [new Map([['key', new WeakMap()]]), 'WeakMap at [0]'],
    [[new Headers()], 'Headers at [0]'],
  ];
  let deep = [];
  for (let depth = 0; depth < 200_000; depth++) deep = [deep];
  refused.push([deep, 'nested too deeply']);
  await store.put('key', 'kept');
  for (const [value, words] of refused) {
    const { message } = await fails(() => store.put('key', value), 'invalid');
    check(message.includes(words), message);
  }
  equal(await store.get('key'), 'kept');
  await store.close();
};

export const what_json_says_is_stored_as_json = async ({ open, isKept }) => {
  if (!isKept) return;
  const name = `json-${Math.random()}`;
  class Point {
    x = 1;
  }
  const values = { object: { a: [1, 'ü', null], b: undefined }, url: new URL('http://localhost/a'), point: new Point(), text: 'x' };
  const store = await open({ name });
  for (const [key, value] of Object.entries(values)) await store.put(key, value);
  await store.close();
  const strings = await open({ name, values: 'string' });
  for (const [key, value] of Object.entries(values)) equal(await strings.get(key), JSON.stringify(value));
  await strings.put('old', '{"then":"1970-01-02T00:00:00.000Z","list":[null]}');
  await strings.close();
  const again = await open({ name });
  equal(await again.get('old'), { then: '1970-01-02T00:00:00.000Z', list: [null] });
  await again.close();
};

export const files_are_written_in_the_order_of_calls = async ({ open }) => {
  const store = await open();
  const long = new Blob([new Uint8Array(3_000_000)]);
  const key = new TextEncoder().encode('key');
  const writes = [store.put(key, long), store.put('key', 'second'), store.put('other', new Blob(['short'])), store.delete('other')];
  key.fill(0);
  const swapped = store.compareAndSet('key', 'second', 'third');
  const closed = store.close();
  await Promise.all([...writes, closed]);
  equal(await swapped, true);
};
