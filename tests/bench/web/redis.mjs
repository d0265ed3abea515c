// Measures `trilith/redis` beside ioredis-mock and redis-server, which must be on PATH: `node tests/bench/web/redis.mjs`.
import { readFile } from 'node:fs/promises';
import { gzipSync } from 'node:zlib';
import { ROOT, run, withApp } from '../../suites/web/apps/app.mjs';

const CONTENDERS = ['server.call, memory', 'server.call, directory', 'ioredis, npx trilith', 'trilith/ioredis', 'ioredis-mock', 'ioredis, redis-server'];
const ROUNDS = 5;

const median = (values) => Math.round(values.sort((a, b) => a - b)[values.length >> 1]);

const files = { 'contender.mjs': await readFile(new URL('contender.mjs', import.meta.url)) };
await withApp(['ioredis@5', 'ioredis-mock@8'], files, async (folder) => {
  const results = new Map(CONTENDERS.map((name) => [name, []]));
  for (let round = 0; round < ROUNDS; round++) {
    for (const [name, runs] of results) runs.push(JSON.parse(await run(folder, 'node', 'contender.mjs', name)));
  }
  const medians = (runs) => Object.fromEntries(Object.keys(runs[0]).map((key) => [key, median(runs.map((one) => one[key]))]));
  console.table(Object.fromEntries([...results].map(([name, runs]) => [name, medians(runs)])));
});
console.log(`module: ${gzipSync(await readFile(`${ROOT}/web/dist/wasm-redis/trilith_bg.wasm`), { level: 9 }).length} bytes gzip`);
