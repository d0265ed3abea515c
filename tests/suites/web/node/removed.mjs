// A store or server in Node whose directory is removed or replaced while it is open.
import assert from 'node:assert/strict';
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { NodeFiles } from '../../../../web/dist/host/node-fs.js';
import { KeyvTrilith } from '../../../../web/dist/keyv-node.js';
import { handleOf, outcomeOf } from '../page/handle.js';

const DIST = new URL('../../../../web/dist', import.meta.url).href;
const KINDS = ['store', 'server'];
const DELETED = 'lost deleted';

const REMOVALS = {
  removed: (data) => fs.rmSync(data, { recursive: true }),
  emptied: (data) => fs.readdirSync(data).forEach((name) => fs.rmSync(path.join(data, name), { recursive: true })),
  moved: (data) => fs.renameSync(data, `${data}.old`),
};

const withDirectory = async (use) => {
  const parent = fs.mkdtempSync(path.join(tmpdir(), 'trilith-removed-'));
  try {
    await use(path.join(parent, 'data'));
  } finally {
    fs.rmSync(parent, { recursive: true });
  }
};

const contentsOf = (data) =>
  fs.readdirSync(data, { recursive: true }).sort().map((name) => [name, fs.statSync(path.join(data, name)).isFile() && fs.readFileSync(path.join(data, name), 'latin1')]);

/** Blocks the thread for the longest time that noticing may take. No timer runs meanwhile. */
const blockForASecond = () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1000);

export const no_file_operation_reaches_the_next_store_at_the_same_path = async () => {
  const operations = [
    (files) => files.commit(Uint8Array.of(9)),
    (files) => files.create('000001.table'),
    (files) => files.create('archive/new'),
    (files) => files.open('000001.table'),
    (files) => files.rename('000001.table', '000002.table'),
    (files) => files.remove('000001.table'),
  ];
  const load = (data) => {
    const files = new NodeFiles(data);
    files.load();
    files.write(files.create('000001.table'), 0, Uint8Array.of(1));
    files.commit(Uint8Array.of(1));
    return files;
  };
  for (const remove of Object.values(REMOVALS)) {
    for (const operation of operations) {
      await withDirectory((data) => {
        const loser = load(data);
        remove(data);
        const successor = load(data);
        const before = contentsOf(data);
        assert.throws(() => operation(loser), { code: 'lost', reason: 'deleted' }, `${remove.name}: ${operation}`);
        loser.release();
        assert.deepEqual(contentsOf(data), before);
        successor.release();
      });
    }
  }
};

export const a_writer_whose_directory_is_removed_fails_and_spares_its_successor = async () => {
  for (const kind of KINDS) {
    await withDirectory(async (data) => {
      const loser = await handleOf(kind, DIST, data, { memoryBytes: 4 << 20 });
      await loser.put('first');
      REMOVALS.removed(data);
      const successor = await handleOf(kind, DIST, data);
      await successor.put('seed');
      await successor.close();
      const before = contentsOf(data);
      let outcome = 'ok';
      for (let at = 0; outcome === 'ok' && at < 1000; at++) outcome = await outcomeOf(loser.put(`key ${at}`, 'v'.repeat(50_000)));
      assert.deepEqual([outcome, await outcomeOf(loser.get('first'))], [DELETED, DELETED]);
      await loser.close();
      await loser.inner.destroy?.();
      assert.deepEqual(contentsOf(data), before);
      const again = await handleOf(kind, DIST, data);
      assert.deepEqual(await again.keys(), ['seed']);
      await again.close();
    });
  }
};

export const reads_and_appends_fail_within_a_second_even_if_no_timer_runs = () =>
  withDirectory(async (data) => {
    const handles = await Promise.all([...KINDS, ...KINDS].map((kind, at) => handleOf(kind, DIST, `${data}/${at}`)));
    const keyv = new KeyvTrilith(`${data}/keyv`);
    await Promise.all([keyv.set('key', 1), ...handles.map((handle) => handle.put('key'))]);
    REMOVALS.removed(data);
    blockForASecond();
    const calls = [keyv.get('key'), ...handles.map((handle, at) => (at < KINDS.length ? handle.get('key') : handle.put('key')))];
    assert.deepEqual(await Promise.all(calls.map(outcomeOf)), calls.map(() => DELETED));
    await Promise.all([keyv.disconnect(), ...handles.map((handle) => handle.close())]);
    assert.ok(!fs.existsSync(data), 'closing created the directory again');
    assert.equal(await keyv.get('key'), undefined);
    await keyv.disconnect();
  });

export const an_idle_server_stops_when_its_directory_is_removed = () =>
  withDirectory(async (data) => {
    const { inner: server } = await handleOf('server', DIST, data);
    const blocked = outcomeOf(server.call('BLPOP', 'jobs', 0));
    REMOVALS.removed(data);
    assert.deepEqual([await blocked, await outcomeOf(server.closed)], [DELETED, DELETED]);
  });

export const appending_does_not_check_the_directory_each_time = () =>
  withDirectory((data) => {
    const files = new NodeFiles(data);
    files.load();
    const handle = files.create('000001.segment');
    const { statSync } = fs;
    let calls = 0;
    try {
      fs.statSync = (...given) => (calls++, statSync(...given));
      syncBuiltinESMExports();
      for (let at = 0; at < 1000; at++) files.write(handle, at, Uint8Array.of(1));
    } finally {
      fs.statSync = statSync;
      syncBuiltinESMExports();
      files.release();
    }
    assert.ok(calls < 100, `${calls} calls of stat`);
  });
