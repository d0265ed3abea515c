// A CommonJS program. Compiled and run by ../types.mjs.
import { open, type Store } from 'trilith';
import Redis from 'trilith/ioredis';
import { KeyvTrilith } from 'trilith/keyv';
import { TrilithLevel } from 'trilith/level';
import { open as openMemory } from 'trilith/memory';
import { createServer } from 'trilith/redis';
import { openRing } from 'trilith/ring';

const main = async (): Promise<void> => {
  const store: Store<string> = await open<string>('store');
  const [memory, server, ring] = [await openMemory('memory'), await createServer(), await openRing()];
  const [keyv, level] = [new KeyvTrilith(memory), new TrilithLevel('level')];
  await Promise.all([store.put('key', 'a'), memory.put('key', 'b'), keyv.set('other', 'c'), level.put('key', 'd'), ring.put('key', 'e')]);
  const values = [store.get('key'), memory.get('key'), keyv.get('other'), level.get('key'), ring.get('key'), server.call('ECHO', 'f'), new Redis().echo('g')];
  console.log(...(await Promise.all(values)));
  await Promise.all([store.close(), level.close(), server.close(), ring.close()]);
};

void main();
