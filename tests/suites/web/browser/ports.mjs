// What a page can do to a node on its visitor's machine: nothing. The page is another site's, and the node a real one.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { connect, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';

const program = process.env.TRILITH_BIN ?? fileURLToPath(new URL('../../../../target/debug/trilith', import.meta.url));
const BUS_ABOVE = 10_000;
/** What the page wants to have run. */
const COMMANDS = 'x\r\nDEL keep\r\nSET intruder yes\r\n*1\r\n$8\r\nFLUSHALL\r\n';

const isFree = (port) =>
  new Promise((resolve) => {
    const server = createServer();
    server.on('error', () => resolve(false));
    server.listen(port, '127.0.0.1', () => server.close(() => resolve(true)));
  });

/** Ports for clients and for HTTP, with that of the bus free too; none that browsers refuse to speak to. */
const freePorts = async () => {
  for (;;) {
    const port = 19_000 + Math.floor(Math.random() * 990);
    const free = await Promise.all([port, port + 1, port + BUS_ABOVE].map(isFree));
    if (free.every(Boolean)) return [port, port + 1];
  }
};

/** Gives `use` a node's ports and what it has logged, and ends the node with it. */
const withNode = async (use) => {
  const folder = await mkdtemp(path.join(tmpdir(), 'trilith-ports-'));
  const [port, http] = await freePorts();
  const words = ['serve', '--data', folder, '--port', port, '--http-port', http, '--memory', '64mb'];
  const node = spawn(program, words, { stdio: ['ignore', 'pipe', 'pipe'] });
  const ended = once(node, 'exit');
  let log = '';
  node.stderr.on('data', (chunk) => (log += chunk));
  try {
    let isReady = false;
    for await (const line of createInterface(node.stdout)) {
      isReady = line.includes('is ready');
      if (isReady) break;
    }
    assert.ok(isReady, `${program} has not started: ${log}`);
    return await use({ port, http, log: () => log });
  } finally {
    node.kill('SIGTERM');
    await ended;
    await rm(folder, { recursive: true, force: true, maxRetries: 5 });
  }
};

/** The replies to inline commands, as they come. */
const ask = async (port, ...lines) => {
  const socket = connect(port, '127.0.0.1');
  socket.setEncoding('latin1');
  socket.write([...lines, 'QUIT', ''].join('\r\n'));
  let said = '';
  for await (const chunk of socket) said += chunk;
  return said;
};

const connections = async (port) => Number(/total_connections_received:(\d+)/.exec(await ask(port, 'INFO stats'))[1]);

/** Each way by which a page can have its browser send something to a port, as functions that run in the page. */
const ways = {
  post: (url, body) => fetch(url, { method: 'POST', mode: 'no-cors', body }).catch(() => {}),
  long: (url, body) => fetch(`${url}${'a'.repeat(100_000)}`, { method: 'POST', mode: 'no-cors', body }).catch(() => {}),
  put: (url, body) => fetch(`${url}keep`, { method: 'PUT', body }).catch(() => {}),
  command: (url, body) => fetch(`${url}keep`, { method: 'DEL', body }).catch(() => {}),
  get: (url) => fetch(`${url}?it's`, { mode: 'no-cors' }).catch(() => {}),
  beacon: (url, body) => void navigator.sendBeacon(url, body),
  socket: (url) =>
    new Promise((resolve) => {
      const socket = new WebSocket(url.replace('http', 'ws'));
      socket.onclose = resolve;
    }),
  form: (url, body) => {
    const frame = document.createElement('iframe');
    frame.name = 'answer';
    const form = document.createElement('form');
    Object.assign(form, { method: 'post', action: url, enctype: 'text/plain', target: 'answer' });
    const field = document.createElement('textarea');
    Object.assign(field, { name: 'x', value: body });
    form.append(field);
    document.body.append(frame, form);
    form.submit();
  },
};

const until = async (what, holds) => {
  for (const end = Date.now() + 20_000; !(await holds()); ) {
    assert.ok(Date.now() < end, `never: ${what}`);
    await new Promise((resolve) => setTimeout(resolve, 20));
  }
};

export const a_page_of_another_site_writes_nothing_to_a_node = (browser) =>
  withNode(async ({ port, http, log }) => {
    assert.match(await ask(port, 'SET keep 1'), /^\+OK/);
    for (const [way, send] of Object.entries(ways)) {
      for (const to of [port, http, port + BUS_ABOVE]) {
        const page = await browser.tab();
        const before = await connections(port);
        await page.evaluate(`(${send})('http://127.0.0.1:${to}/', ${JSON.stringify(COMMANDS)})`);
        // One more is the question itself. What never arrived would prove nothing.
        if (to === port) await until(`a connection by ${way}`, async () => (await connections(port)) > before + 1);
        await page.close();
        const said = await ask(port, 'GET keep', 'DBSIZE');
        assert.equal(said, '$1\r\n1\r\n:1\r\n+OK\r\n', `${way} to port ${to}`);
      }
    }
    assert.match(log(), /HTTP request.*web page/);
  });
