// A browser, and a server on loopback that gives it the package and the tests. Both end by themselves.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { chromium } from 'playwright-core';
import { bundleAt } from './bundle.mjs';

const HERE = path.dirname(fileURLToPath(import.meta.url));
/** What is served, by the first part of its path. */
const FOLDERS = {
  web: path.join(HERE, '../../../web'),
  page: path.join(HERE, 'page'),
  dist: path.join(HERE, 'dist'),
  www: path.join(HERE, '../../../www/dist'),
};
const TYPES = {
  '.js': 'text/javascript',
  '.mjs': 'text/javascript',
  '.wasm': 'application/wasm',
  '.html': 'text/html',
  '.css': 'text/css',
  '.svg': 'image/svg+xml',
};
const CHROMIUM = process.env.CHROMIUM ?? '/usr/bin/chromium';
/** The same engine and storage without the browser's own interface. It starts in a fraction of the time. */
const HEADLESS_SHELL = process.env.HEADLESS_SHELL || CHROMIUM;
const DISABLED_FEATURES = [
  // The address bar's hidden pages and the spare process take more CPU time than most tests.
  'WebUIOmniboxPopup', 'WebUIOmniboxAimPopup', 'SpareRendererForSitePerProcess',
  // This list replaces Playwright's. These contact the network, or interfere with automation.
  'AimEnabled', 'LensOverlay', 'MediaRouter', 'NetworkTimeServiceQuerying', 'OptimizationHints', 'PreconnectToSearch',
  'AvoidUnnecessaryBeforeUnloadCheckSync', 'DestroyProfileOnBrowserClose', 'HttpsFirstBalancedModeAutoEnable', 'HttpsUpgrades',
  'PaintHolding', 'ThirdPartyStoragePartitioning',
];
/** Not localhost, so its pages are not a secure context and have no Web Locks. */
const INSECURE_HOST = 'insecure.test';
const ARGUMENTS = [
  '--headless',
  '--no-sandbox',
  '--disable-gpu',
  '--disable-quic',
  '--no-first-run',
  '--disable-background-networking',
  '--disable-component-update',
  '--disable-sync',
  '--no-proxy-server',
  `--host-resolver-rules=MAP ${INSECURE_HOST} 127.0.0.1`,
  `--disable-features=${DISABLED_FEATURES}`,
];

/** A port is never used twice, because a browser would still have the storage of that origin. */
const usedPorts = new Set();

const serve = async (folders) => {
  const server = createServer(async (request, response) => {
    const { pathname } = new URL(request.url, 'http://localhost');
    const [, folder, ...rest] = decodeURIComponent(pathname).split('/');
    try {
      if (pathname === '/') {
        response.writeHead(200, { 'content-type': 'text/html' }).end('<!doctype html><title>tests</title>');
        return;
      }
      if (pathname === '/logout') {
        response.writeHead(200, { 'clear-site-data': '"storage"' }).end();
        return;
      }
      const file = path.join(folders[folder] ?? '', ...rest);
      if (!folders[folder] || !file.startsWith(folders[folder] + path.sep)) throw new Error('not served');
      const body = (await bundleAt(pathname)) ?? (await readFile(file));
      // Frames without an origin load modules only where any may.
      const headers = { 'content-type': TYPES[path.extname(file)] ?? 'text/plain', 'access-control-allow-origin': '*' };
      response.writeHead(200, headers).end(body);
    } catch {
      response.writeHead(404).end();
    }
  });
  await new Promise((resolve) => server.listen(0, '127.0.0.1', resolve));
  const { port } = server.address();
  if (usedPorts.has(port)) return serve(folders).finally(() => server.close());
  usedPorts.add(port);
  return server;
};

const launch = (executablePath) => async (profile) => {
  const context = await chromium.launchPersistentContext(profile, { executablePath, args: ARGUMENTS });
  return { context, close: () => context.close() };
};

/** A browser that Playwright launches keeps every page visible, so none can freeze, and has no back/forward cache. */
const launchFreezable = async (profile) => {
  const flags = [`--user-data-dir=${profile}`, '--disable-dev-shm-usage', '--disable-background-timer-throttling', '--disable-renderer-backgrounding'];
  // The browser exits when the debugging pipe closes, and so with this process at the latest.
  const debugging = ['--remote-debugging-port=0', '--remote-debugging-pipe'];
  const child = spawn(CHROMIUM, [...ARGUMENTS, ...flags, ...debugging, 'about:blank'], { stdio: ['ignore', 'ignore', 'pipe', 'pipe', 'pipe'] });
  const exited = once(child, 'exit');
  const endpoint = await new Promise((resolve, reject) => {
    let output = '';
    child.stderr.on('data', (text) => {
      const found = /(ws:\S+)\n/.exec((output += text));
      if (found) resolve(found[1]);
    });
    exited.then(() => reject(new Error(`the browser exited: ${output}`)), reject);
  });
  const [context] = (await chromium.connectOverCDP(endpoint, { noDefaults: true })).contexts();
  const close = () => {
    child.stdio[3].destroy();
    return exited;
  };
  return { context, close };
};

/** Starts a browser with a fresh profile of these settings. `close` also deletes the profile. */
const startBrowser = async (start, settings = {}) => {
  const profile = await mkdtemp(path.join(tmpdir(), 'trilith-web-'));
  const deleteProfile = () => rm(profile, { recursive: true, force: true, maxRetries: 5 });
  try {
    await mkdir(path.join(profile, 'Default'));
    await writeFile(path.join(profile, 'Default/Preferences'), JSON.stringify(settings));
    const { context, close } = await start(profile);
    return { context, close: () => close().finally(deleteProfile) };
  } catch (error) {
    await deleteProfile();
    throw error;
  }
};

/** Gives `use` the browser at a new origin, whose server has these folders besides the usual ones. */
const atNewOrigin = async (context, use, folders = {}) => {
  const server = await serve({ ...FOLDERS, ...folders });
  try {
    return await use(new Browser(context, `http://localhost:${server.address().port}`));
  } finally {
    server.closeAllConnections();
    await new Promise((resolve) => server.close(resolve));
  }
};

const withOwnBrowser = async (start, use, { folders, settings } = {}) => {
  const { context, close } = await startBrowser(start, settings);
  return atNewOrigin(context, use, folders).finally(close);
};

/** Browsers that wait for the next test, each with the timer that closes it. */
const idleBrowsers = new Map();
const IDLE_MS = 2000;

const takeIdleBrowser = () => {
  for (const [browser, timer] of idleBrowsers) {
    clearTimeout(timer);
    idleBrowsers.delete(browser);
    return browser;
  }
};

/**
 * Gives `use` a headless shell without tabs, at an origin that has no storage, locks or quota yet.
 *
 * Starting a browser takes more CPU time than most tests, so a test that passes leaves its browser to the next one.
 */
export const withBrowser = async (use, folders) => {
  const browser = takeIdleBrowser() ?? (await startBrowser(launch(HEADLESS_SHELL)));
  try {
    const result = await atNewOrigin(browser.context, use, folders);
    const [blank, ...tabs] = browser.context.pages();
    assert.ok(blank, 'the browser has exited');
    for (const tab of tabs) await tab.close();
    idleBrowsers.set(browser, setTimeout(() => idleBrowsers.delete(browser) && browser.close(), IDLE_MS));
    return result;
  } catch (error) {
    await browser.close();
    throw error;
  }
};

/** A headless shell that is not shared: for measurements, and for tests that visit other origins or catch their failures. */
export const withNewBrowser = (use, folders) => withOwnBrowser(launch(HEADLESS_SHELL), use, { folders });

/** For tests of the user's settings and of security policies, which the headless shell may not apply. */
export const withFullBrowser = (use, settings) => withOwnBrowser(launch(CHROMIUM), use, { settings });

export const withFreezableBrowser = (use) => withOwnBrowser(launchFreezable, use);

/** Freezes a page of such a browser. Returns the function that resumes it. */
export const freeze = async (page) => {
  const session = await page.context().newCDPSession(page);
  const events = await page.evaluateHandle(() => {
    const seen = [];
    for (const type of ['freeze', 'resume']) document.addEventListener(type, () => seen.push(type));
    return seen;
  });
  await session.send('Page.setWebLifecycleState', { state: 'frozen' });
  while ((await events.jsonValue()).length === 0);
  return async () => {
    assert.deepEqual(await events.jsonValue(), ['freeze'], 'the page has stayed frozen');
    await session.send('Page.setWebLifecycleState', { state: 'active' });
  };
};

export class Browser {
  #main;

  constructor(context, origin) {
    this.context = context;
    this.origin = origin;
  }

  /** The same browser and server, at a plain http:// origin. */
  insecure() {
    return new Browser(this.context, this.origin.replace('localhost', INSECURE_HOST));
  }

  /** A tab at the origin. */
  async tab() {
    const page = await this.context.newPage();
    page.on('pageerror', (error) => console.log(`  in the page: ${error.stack}`));
    await page.goto(`${this.origin}/`);
    return page;
  }

  async #page() {
    this.#main ??= await this.tab();
    return this.#main;
  }

  async namesIn(file) {
    const page = await this.#page();
    return page.evaluate(async (url) => Object.keys(await import(url)), `/page/${file}`);
  }

  /** A test of a file in page/, in a tab of its own. */
  async runInPage(file, name) {
    const page = await this.tab();
    try {
      return await page.evaluate(async ([url, name]) => (await import(url))[name](), [`/page/${file}`, name]);
    } finally {
      await page.close();
    }
  }
}
