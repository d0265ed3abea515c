// redis-om for Node: entities as hashes. Its search and JSON entities need Redis's modules.

import { Client, EntityId, Schema } from 'redis-om';

import { addresses, expect, serve } from '../protocol.mjs';

const [{ host, port }] = addresses;
// `Client` uses the version of node-redis that redis-om depends on.
const client = await new Client().open(`redis://${host}:${port}`);
const fields = { title: { type: 'string' }, year: { type: 'number' }, genres: { type: 'string[]' } };
const albums = client.fetchRepository(new Schema('album', fields, { dataStructure: 'HASH' }));

await serve('redis-om', client, {
  async 'an entity is saved, replaced and removed'() {
    const id = (await albums.save({ title: 'Blue', year: 1971, genres: ['folk', 'pop'] }))[EntityId];
    const { title, year, genres } = await albums.fetch(id);
    expect([title, year, genres], ['Blue', 1971, ['folk', 'pop']]);
    await albums.save(id, { title: 'Hejira' });
    expect(await albums.fetch(id), { title: 'Hejira', genres: [] });
    await albums.remove(id);
    expect(await albums.fetch(id), { genres: [] });
    return 6;
  },

  async 'an entity expires'() {
    await albums.save('old', { year: 1900 });
    await albums.expire('old', 100);
    expect(await albums.fetch('old'), { year: 1900, genres: [] });
    await albums.expire('old', 0);
    expect(await albums.fetch('old'), { genres: [] });
    return 5;
  },
});
