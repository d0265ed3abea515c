// Fills the file system that it is given, see full-disk.mjs.
import assert from 'node:assert/strict';
import { closeSync, openSync, rmSync, writeSync } from 'node:fs';
import path from 'node:path';
import { open } from '../../../../web/dist/node.js';
import { fill, isWhole, takesWritesAgain } from '../page/full.js';

const [folder] = process.argv.slice(2);
const openStore = () => open(path.join(folder, 'store'), { values: 'bytes' });
const filler = path.join(folder, 'filler');

/** Leaves no room for one byte more. */
const fillTheRest = () => {
  const file = openSync(filler, 'w');
  try {
    for (;;) writeSync(file, Buffer.alloc(4096));
  } catch ({ code }) {
    assert.equal(code, 'ENOSPC');
  } finally {
    closeSync(file);
  }
};

let store = await openStore();
const count = await fill(store);
assert.ok(count > 20, `only ${count} values`);
await isWhole(store, 0, count);
await store.delete('value 0');
await store.clear({ gte: 'value 1', lte: 'value 1' });
await store.close();

store = await openStore();
await isWhole(store, 2, count);
await store.close();

// Others have taken the room.
fillTheRest();
store = await openStore();
await isWhole(store, 2, count);
await store.delete('value 2');
await isWhole(store, 3, count);
await store.close();
rmSync(filler);

store = await openStore();
await store.clear();
const more = await takesWritesAgain(store, count);
await store.close();
console.log(`${count} values, and ${more} once they were deleted`);
