// Servers in child processes. They end with their test, or after two minutes.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { Redis } from 'ioredis';

const start = (t, command) =>
  new Promise((resolve, reject) => {
    // `timeout` leads the process group, which includes the children of npx.
    const child = spawn('timeout', ['--signal=KILL', '120', ...command], { detached: true, env: { PATH: process.env.PATH, HOME: process.env.HOME } });
    let output = '';
    let isRunning = true;
    const ended = once(child, 'close').then(([status]) => {
      isRunning = false;
      reject(new Error(`exit ${status}: ${output}`));
    });
    const stop = (signal = 'SIGTERM') => {
      if (isRunning) process.kill(-child.pid, signal);
      return ended;
    };
    t.after(() => stop('SIGKILL'));
    child.stderr.on('data', (text) => (output += text));
    child.stdout.on('data', (text) => {
      const [, port] = /clients on 127\.0\.0\.1:(\d+)\./.exec((output += text)) ?? [];
      if (port) resolve({ host: '127.0.0.1', port: Number(port), stop });
    });
  });

export const npx = (t, ...flags) => start(t, ['npx', '--no', '--', 'trilith', '--port', '0', ...flags]);

export const native = (t, ...flags) => start(t, [process.env.TRILITH_BIN, '--port', '0', '--http-port', '0', ...flags]);

/** A client that does not reconnect. */
export const client = ({ host, port }, options) =>
  new Redis({ host, port, retryStrategy: () => null, maxRetriesPerRequest: null, ...options }).on('error', () => {});
