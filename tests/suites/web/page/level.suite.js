// abstract-level's own suite, for a page: adapters/level.mjs makes one script of it and of all that it imports.
import test from 'tape';
import suite from '../../../../web/node_modules/abstract-level/test/index.js';
import { TrilithLevel } from '../../../../web/dist/level.js';

// The script lies elsewhere than the package. In the page, as the suite opens a thousand stores.
const place = { wasm: '/web/dist/wasm/trilith_bg.wasm', worker: false };
let count = 0;

/** Stores that sublevels lie in, the oldest first. The suite closes these and leaves them open; a page has room for about a
 *  hundred. */
const parents = [];
/** So many younger ones are there before one is closed: a test may open a sublevel again. */
const YOUNGER = 20;

const factory = (options) => {
  const done = parents.slice(0, -YOUNGER).filter(({ sublevels }) => sublevels.every(({ status }) => status === 'closed'));
  for (const parent of done) {
    parents.splice(parents.indexOf(parent), 1);
    // Some test may have begun that.
    parent.db.close().catch(() => {});
  }
  const db = new TrilithLevel(`level-${(count += 1)}`, { ...options, store: place });
  const sublevels = [];
  const sublevel = db.sublevel.bind(db);
  db.sublevel = (...words) => {
    if (sublevels.length === 0) parents.push({ db, sublevels });
    sublevels.push(sublevel(...words));
    return sublevels.at(-1);
  };
  return db;
};

/** What an error says, and what those say that it comes from. */
const tell = (error) => `${error.stack}${error.cause ? `\nbecause ${tell(error.cause)}` : ''}`;

/** Runs it; how many assertions held, and what those say that did not. */
export const result = new Promise((resolve) => {
  let passed = 0;
  const failed = [];
  const rows = test.createStream({ objectMode: true });
  rows.on('data', (row) => {
    if (row.type !== 'assert') return;
    if (row.ok) passed += 1;
    else {
      failed.push(`${row.name}: ${row.error ? tell(row.error) : `${row.actual} for ${row.expected}`}`);
      console.error(failed.at(-1));
    }
  });
  rows.on('end', () => resolve({ passed, failed }));
});

suite({ test, factory });
