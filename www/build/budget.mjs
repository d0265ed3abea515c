// What a visitor has to load, compressed as servers do it, and whether that has grown beyond what it may.
import { readFile, readdir } from 'node:fs/promises';
import { gzipSync } from 'node:zlib';

/** In units of 1,000 bytes, gzip. */
const BUDGET_KB = {
  /** What blocks the first picture: the page, its styles and theme.js. */
  'first paint': 10,
  /** These and the script of the views, without the ring's module and what is loaded on demand. */
  interactive: 100,
  /** All of the application's own files. */
  application: 120,
  /** The module that runs the ring. The aim is 350 for it and the application together. */
  'ring module': 960,
  /** The other page, with all of its files: every node carries them. */
  console: 70,
};

/** The files of a folder, by name. */
const sizesIn = async (folder) => {
  const files = await readdir(folder, { recursive: true, withFileTypes: true });
  const sizes = await Promise.all(files.filter((file) => file.isFile()).map(async (file) =>
    [file.name, gzipSync(await readFile(`${file.parentPath}/${file.name}`), { level: 9 }).length / 1000]));
  return new Map(sizes);
};
const sum = (sizes, is = () => true) => [...sizes].filter(([name]) => is(name)).reduce((total, [, size]) => total + size, 0);

const dist = new URL('../dist/', import.meta.url);
const sizes = await sizesIn(dist);
const html = await readFile(new URL('index.html', dist), 'utf8');
const isFirst = (name) => name === 'index.html' || (html.includes(name) && /\.(js|css)$/.test(name));
const modules = [...sizes].filter(([name]) => name.endsWith('.wasm')).sort(([, one], [, other]) => other - one);
const found = {
  'first paint': sum(sizes, (name) => isFirst(name) && (name === 'theme.js' || !name.endsWith('.js'))),
  interactive: sum(sizes, isFirst),
  application: sum(sizes, (name) => !name.endsWith('.wasm') && !name.endsWith('.map')),
  'ring module': modules[0]?.[1] ?? Infinity,
  console: sum(await sizesIn(new URL('../../native/console/', import.meta.url))),
};

let isOver = false;
for (const [name, most] of Object.entries(BUDGET_KB)) {
  const size = found[name];
  isOver ||= size > most;
  console.log(`${name.padEnd(12)} ${size.toFixed(1).padStart(7)} kB of ${most}${size > most ? ': OVER BUDGET' : ''}`);
}
console.log(`demo download: ${(found.application + found['ring module']).toFixed(1)} kB; store module, loaded on demand: ${(modules[1]?.[1] ?? 0).toFixed(1)} kB`);
process.exitCode = isOver ? 1 : 0;
