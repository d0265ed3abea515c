// Runs the examples in the package's README and guide, unmodified, in an app that has installed the package. Each must
// print what its comments say.
import assert from 'node:assert/strict';
import { readFile, writeFile } from 'node:fs/promises';
import { format } from 'node:util';
import { run, withApp } from './app.mjs';
import { withBrowser } from '../harness.mjs';

/** The current documents, and the READMEs of released versions: code that was based on them must keep working. */
const READMES = [
  '../../../../README.md',
  '../../../../web/README.md',
  '../../../../docs/embedding-javascript.md',
  '../../../../docs/redis-in-javascript.md',
  '../../../fixtures/0.1.0/programs/web/README.md',
  '../../../fixtures/0.2.0/programs/web/README.md',
];

/** The code blocks, each with the words behind its fence and the line that it begins on. */
const examplesOf = (text) =>
  [...text.matchAll(/^```(\w+) ?(.*)\n([^]*?)^```$/gm)].map((found) => {
    const [, language, place, code] = found;
    return { language, place, code, line: text.slice(0, found.index).split('\n').length };
  });

/** Those of all READMEs, once where several have them. A line has its README's number in front. */
const allExamples = async () => {
  const texts = await Promise.all(READMES.map((path) => readFile(new URL(path, import.meta.url), 'utf8')));
  const found = texts.flatMap((text, at) => examplesOf(text).map((example) => ({ ...example, line: `${at}-${example.line}` })));
  return [...new Map(found.map((example) => [example.code, example])).values()];
};

/** What is to be printed: the comment behind a `console.log`, or the lines of comments below it. */
const printedBy = (code) => {
  const lines = code.split('\n');
  return lines.flatMap((line, at) => {
    const [, behind] = /console\.log\(.*\);(?: \/\/ (.*))?$/.exec(line) ?? [];
    if (behind !== undefined) return [behind];
    if (!line.includes('console.log(')) return [];
    const below = lines.slice(at + 1);
    return below.slice(0, below.findIndex((other) => !other.startsWith('// '))).map((other) => other.slice(3));
  });
};

const PACKAGES = ['abstract-level@3.1.1', 'keyv@6.1.0', 'ioredis@6.0.0', 'redis@6.3.1'];
/** These are made for Node or a bundler. */
const NEEDS_NODE = /from '(?!trilith)|trilith\/(level|ioredis|node-redis)/;

const inNode = async (folder, { code, line }) => {
  await writeFile(`${folder}/line-${line}.js`, code);
  assert.equal(await run(folder, 'node', `line-${line}.js`), printedBy(code).map((one) => `${one}\n`).join(''), `line ${line}`);
};

/** Where a page finds each entry of the package. */
const importMap = async (folder) => {
  const { exports } = JSON.parse(await readFile(`${folder}/node_modules/trilith/package.json`, 'utf8'));
  const files = Object.entries(exports).filter(([, found]) => typeof found === 'object');
  const at = ([entry, { default: file }]) => [`trilith${entry.slice(1)}`, `/app/node_modules/trilith/${file}`];
  return JSON.stringify({ imports: Object.fromEntries(files.map(at)) });
};

const inPage = async (browser, { code, line }) => {
  const page = await browser.tab();
  const printed = [];
  page.on('console', async (message) => {
    if (message.type() === 'log') printed.push(Promise.all(message.args().map((arg) => arg.jsonValue())));
  });
  await page.goto(`${browser.origin}/app/page.html`);
  await page.evaluate((code) => import(URL.createObjectURL(new Blob([code], { type: 'text/javascript' }))), code);
  const said = (await Promise.all(printed)).map((values) => format(...values));
  assert.deepEqual(said, printedBy(code), `line ${line}`);
  await page.close();
};

const shownBy = async (browser, { code, line }) => {
  const [, first, second] = /<!-- shows: (.*), and after a reload: (.*) -->/.exec(code);
  const page = await browser.tab();
  for (const shown of [first, second]) {
    await page.goto(`${browser.origin}/app/line-${line}.html`);
    await page.waitForFunction((shown) => document.body.textContent === shown, shown);
  }
  await page.close();
};

export const each_example_of_the_readme_does_what_it_says = () =>
  withApp(PACKAGES, {}, async (folder) => {
    const examples = await allExamples();
    const scripts = examples.filter(({ language, place }) => language === 'js' && place !== 'runner');
    const pages = examples.filter(({ language }) => language === 'html');
    const forNode = scripts.filter(({ place }) => place !== 'page');
    const forPages = scripts.filter(({ place, code }) => place === 'page' || !NEEDS_NODE.test(code));
    assert.ok(forNode.length > 5 && forPages.length > 5 && pages.length > 0);
    for (const example of forNode) await inNode(folder, example);
    await writeFile(`${folder}/page.html`, `<!doctype html><script type="importmap">${await importMap(folder)}</script>`);
    for (const { code, line } of pages) await writeFile(`${folder}/line-${line}.html`, code);
    await withBrowser(async (browser) => {
      for (const example of forPages) await inPage(browser, example);
      for (const example of pages) await shownBy(browser, example);
    }, { app: folder });
    return `${forNode.length} in Node, ${forPages.length + pages.length} in pages`;
  });
