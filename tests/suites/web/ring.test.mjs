// The ring in Node: `node --test ring.test.mjs`.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { openRing, replayRing } from '../../../web/dist/ring-node.js';

test('a ring answers, survives a node, and is judged', async () => {
  const ring = await openRing({ seed: 7 });
  await ring.put('key', 'value');
  assert.equal(await ring.get('key', { node: 3 }), 'value');
  assert.equal(await ring.get('nothing'), undefined);
  ring.kill(2);
  ring.advance(3000);
  await ring.put('key', 'after', { node: 4 });
  assert.equal(await ring.get('key', { node: 5 }), 'after');
  assert.equal(await ring.delete('key'), true);
  assert.equal(ring.inspect(2).state, 'dead');
  assert.equal(ring.inspect(1).state, 'running');
  const verdict = ring.check();
  assert.deepEqual([verdict.green, verdict.lost, verdict.stale], [true, 0, 0]);
  await assert.rejects(ring.get('key', { node: 2 }), { name: 'RingError', code: 'refused' });
  assert.throws(() => ring.kill(99), { name: 'TrilithError', code: 'invalid' });
  const events = ring.events();
  assert.ok(events.some(({ kind, node }) => kind === 'killed' && node === 2));
  assert.deepEqual(ring.setting().quorum, [3, 2, 2]);
  ring.close();
});

test('a run is done again by its script', async () => {
  const ring = await openRing({ seed: 3, nodes: 3, n: 3 });
  await Promise.all([ring.put('a', '1'), ring.put('b', '2')]);
  for (let at = 0; at < 20; at++) await ring.put(`key ${at}`, `${at}`, { node: 1 + (at % 3) });
  ring.kill(1, { power: true });
  ring.advance(1000);
  const again = await replayRing(ring.script());
  assert.equal(again.nowMs, ring.nowMs);
  assert.equal(again.traceHash(), ring.traceHash());
  ring.close();
  again.close();
  assert.throws(() => ring.nowMs, { code: 'closed' });
});

test('time passes by itself when it is told to', async () => {
  let frames = 0;
  const ring = await openRing({ time: 'wall', speed: 20, onAdvance: () => (frames += 1) });
  await ring.put('key', 'value');
  assert.equal(await ring.get('key'), 'value');
  assert.ok(frames > 0);
  ring.stop();
  const then = ring.nowMs;
  await new Promise((resolve) => setTimeout(resolve, 40));
  assert.equal(ring.nowMs, then);
  assert.equal(await ring.get('key'), 'value');
  ring.close();
});

test('what is awaited when the ring is closed rejects', async () => {
  const ring = await openRing();
  const put = ring.put('key', 'value');
  ring.close();
  await assert.rejects(put, { code: 'closed' });
});

test('what was done to a ring is kept, and there again', async () => {
  let kept;
  const storage = { load: async () => kept, save: async (script) => void (kept = script) };
  const ring = await openRing({ nodes: 3, seed: 5, storage });
  await ring.put('key', 'value');
  ring.kill(2);
  await ring.save();
  const hash = ring.traceHash();
  ring.close();
  const again = await openRing({ nodes: 5, storage });
  assert.equal(again.traceHash(), hash);
  assert.equal(again.inspect(2).state, 'dead');
  assert.equal(await again.get('key'), 'value');
  again.close();
  await assert.rejects(openRing({ storage: 'indexeddb' }), { code: 'invalid' });
});

test('collections, blocking pops and databases work through any node', async () => {
  const ring = await openRing({ seed: 7 });
  const text = (reply) => (Array.isArray(reply) ? reply.map(text) : reply instanceof Uint8Array ? new TextDecoder().decode(reply) : reply);
  const ask = async (line, node) => text(await ring.ask(line.split(' '), { node }));
  assert.equal(await ask('HSET user name Alex'), 1);
  assert.deepEqual(await ask('HGETALL user', 2), [['name', 'Alex']]);
  assert.equal(await ask('ZADD scores 1.5 a inf b'), 2);
  assert.deepEqual(await ask('ZRANGE scores 0 -1 WITHSCORES', 3), [['a', 1.5], ['b', Infinity]]);
  assert.equal(await ask('XADD log 1-1 f v'), '1-1');
  assert.deepEqual(await ask('XREAD STREAMS log 0', 4), [['log', [['1-1', ['f', 'v']]]]]);
  await assert.rejects(ask('LLEN user'), { code: 'wrongtype' });

  const popped = ask('BLPOP jobs 30', 5);
  ring.advance(500);
  await ask('RPUSH jobs first');
  assert.deepEqual(await popped, ['jobs', 'first']);
  assert.equal(await ask('BLPOP jobs 0.2'), null);

  assert.equal(await ask('SELECT 1'), 'OK');
  assert.equal(await ask('TYPE user', 2), 'none');
  ring.close();
});

test('options that a ring does not know are rejected', async () => {
  for (const options of [{ node: 3 }, { time: 'real' }, 3]) await assert.rejects(openRing(options), { code: 'invalid' });
  const ring = await openRing({ nodes: 3 });
  await assert.rejects(ring.put('key', 'value', { ttl: 5 }), { code: 'invalid' });
  assert.throws(() => ring.kill(1, true), { code: 'invalid' });
  assert.throws(() => ring.load({ perSecond: 0 }), { code: 'invalid' });
  ring.close();
});
