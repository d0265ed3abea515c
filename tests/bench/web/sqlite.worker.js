// SQLite over the origin's private files, as its authors advise where a page is not isolated.
import initialise from '/speed/node_modules/@sqlite.org/sqlite-wasm/dist/index.mjs';

let database;
const statements = {};

const run = (name, values, read) => {
  const statement = statements[name];
  try {
    statement.bind(values);
    return read(statement);
  } finally {
    statement.reset();
  }
};
const put = (key, value) => run('put', [key, value], (statement) => void statement.step());

const calls = {
  open: async (name) => {
    const sqlite = await initialise();
    const pool = await sqlite.installOpfsSAHPoolVfs({ name });
    database = new pool.OpfsSAHPoolDb('/pairs');
    database.exec('pragma synchronous = off; create table if not exists pairs (key text primary key, value blob) without rowid');
    statements.put = database.prepare('insert or replace into pairs values (?, ?)');
    statements.get = database.prepare('select value from pairs where key = ?');
    statements.all = database.prepare('select value from pairs order by key');
  },
  put,
  putMany: (pairs) => database.transaction(() => pairs.forEach(([key, value]) => put(key, value))),
  get: (key) => run('get', [key], (statement) => (statement.step() ? statement.get(0) : undefined)),
  all: () =>
    run('all', undefined, (statement) => {
      const found = [];
      while (statement.step()) found.push(statement.get(0));
      return found;
    }),
  close: () => {
    Object.values(statements).forEach((statement) => statement.finalize());
    database.close();
  },
};

let turn = Promise.resolve();
onmessage = ({ data: [id, method, ...given] }) => {
  turn = turn.then(async () => {
    try {
      postMessage([id, undefined, await calls[method](...given)]);
    } catch (error) {
      postMessage([id, String(error)]);
    }
  });
};
