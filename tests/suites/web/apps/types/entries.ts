// Every entry that needs no other package. Compiled by ../types.mjs, never run.
import { destroy, open, type Codec, type Open, type OpenOptions, type Store } from 'trilith';
import { open as openInline } from 'trilith/inline';
import { KeyvTrilith } from 'trilith/keyv';
import { open as openMemory } from 'trilith/memory';
import { createServer, type Reply } from 'trilith/redis';
import { openRing } from 'trilith/ring';
import 'trilith/redis/worker';
import 'trilith/worker';

/** Unlike an assignment, this tells `any` and `unknown` from every other type. */
type Same<A, B> = (<T>() => T extends A ? 1 : 2) extends <T>() => T extends B ? 1 : 2 ? true : false;
declare const typeOf: <A>(value: A) => { is<B>(same: Same<A, B>): void };

for (const opener of [open, openInline, openMemory]) {
  const bytes = await opener('name', { values: 'bytes' });
  typeOf(bytes).is<Store<Uint8Array>>(true);
  typeOf(await bytes.get('key')).is<Uint8Array | undefined>(true);
  // @ts-expect-error: a string is not bytes
  await bytes.put('key', 'text');
}
const binary = await open('name', { keys: 'bytes', values: 'bytes', durability: 'always' });
typeOf(binary).is<Store<Uint8Array, Uint8Array>>(true);
// @ts-expect-error: there is no such option
await open('name', { values: 'bytes', durable: true });

// Calls that released versions accept keep their types.
declare const codec: Codec<Date>;
declare const options: OpenOptions<number>;
const stores = {
  plain: await open('name'),
  named: await open<number>('name'),
  text: await open<string>('name', { values: 'string' }),
  explicit: await open<Uint8Array, 'bytes'>('name', { keys: 'bytes', values: 'bytes' }),
  untyped: await open<unknown>('name', { values: 'bytes' }),
  coded: await open('name', { values: codec }),
  passed: await open('name', options),
};
typeOf(stores).is<{
  plain: Store<unknown>;
  named: Store<number>;
  text: Store<string>;
  explicit: Store<Uint8Array, Uint8Array>;
  untyped: Store<unknown>;
  coded: Store<Date>;
  passed: Store<number>;
}>(true);
export const annotated: Store<unknown> = await open('name', { values: 'bytes' });
export const wrapped = (...args: Parameters<Open>) => open(...args);
await destroy('name', { values: 'bytes' });

await using store = await open('name');
await using cache = new KeyvTrilith(store);
using ring = await openRing({ nodes: 3 });
await cache.clear();
ring.kill(1);

const server = await createServer('name', { durability: 'always' });
const reply = await server.call('GET', 'key');
typeOf(reply).is<Reply>(true);
// @ts-expect-error: an object is not an argument
await server.call('SET', 'key', {});
