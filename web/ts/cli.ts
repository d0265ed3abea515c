#!/usr/bin/env node
// `npx trilith`: a Redis server on loopback.
import { parseArgs } from 'node:util';
import { packageVersion } from './assets/version.js';
import { create, type Config } from './redis/create.js';
import { Engine } from './redis/engine.js';
import { listen } from './redis/listen.js';
import { nodeServer } from './redis/node.js';
import type { Durability } from './store/options.js';

const USAGE = `Starts a Redis-compatible server on 127.0.0.1.

Usage: npx trilith [OPTIONS]

  --port PORT             Port for Redis clients; 0 picks a free one [default: 6379]
  --data DIR              Data directory, created if it does not exist [default: trilith-data]
  --in-memory             Keep the data in memory only
  --appendfsync WHEN      When to fsync: always, everysec or no [default: everysec]
  --memory SIZE           Memory budget in mb or gb, up to 1gb [default: 512mb]
  --requirepass PASSWORD  Require this password. It is stored with the data [env: TRILITH_REQUIREPASS]
  -h, --help              Print this text
  -V, --version           Print the version

Change other settings with CONFIG SET. Clusters, TLS and remote clients need the native server.`;

const FLAGS = {
  port: { type: 'string', default: '6379' },
  data: { type: 'string' },
  'in-memory': { type: 'boolean' },
  appendfsync: { type: 'string', default: 'everysec' },
  memory: { type: 'string', default: '512mb' },
  requirepass: { type: 'string' },
  help: { type: 'boolean', short: 'h' },
  version: { type: 'boolean', short: 'V' },
} as const;

interface Settings {
  port: number;
  /** Undefined for memory. */
  data: string | undefined;
  durability: Durability;
  memoryBytes: number;
  password: string | undefined;
}

const checked = (flag: string, value: string, pattern: RegExp, expected: string): string => {
  if (pattern.test(value.toLowerCase())) return value.toLowerCase();
  throw new Error(`invalid value ${JSON.stringify(value)} for --${flag}: expected ${expected}`);
};

const parse = (): Settings | 'help' | 'version' => {
  const { values } = parseArgs({ options: FLAGS, args: process.argv.slice(process.argv[2] === 'serve' ? 3 : 2) });
  if (values.help) return 'help';
  if (values.version) return 'version';
  if (values['in-memory'] && values.data !== undefined) throw new Error('--in-memory and --data cannot be combined');
  const password = values.requirepass ?? process.env['TRILITH_REQUIREPASS'];
  if (password === '') throw new Error('the password is empty; give one, or leave out --requirepass and TRILITH_REQUIREPASS');
  const memory = checked('memory', values.memory, /^\d+ ?[mg](i?b)?$/, 'a size such as 256mb');
  return {
    port: Number(checked('port', values.port, /^\d{1,5}$/, 'a number from 0 to 65535')),
    data: values['in-memory'] ? undefined : (values.data ?? 'trilith-data'),
    durability: checked('appendfsync', values.appendfsync, /^(always|everysec|no)$/, 'always, everysec or no') as Durability,
    memoryBytes: parseInt(memory, 10) * 2 ** (memory.includes('g') ? 30 : 20),
    password,
  };
};

const serve = async ({ port, data, password, ...options }: Settings): Promise<void> => {
  let engine: Engine | undefined;
  const open = async ({ platform, settings }: Config): Promise<Engine> => (engine = await Engine.open(platform, settings));
  const server = await create(nodeServer, data, options, open, listen);
  for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => void server.close());
  try {
    if (password !== undefined) await engine?.setPassword(password);
    const address = await server.listen(port);
    console.log(`Trilith ${packageVersion()} is ready for Redis clients on ${address.host}:${address.port}.
  data     ${data === undefined ? 'in memory, lost at exit' : `${data} (appendfsync ${options.durability})`}
  url      ${address.url}
  stop     Ctrl-C`);
    await server.closed;
  } finally {
    await server.close();
  }
};

const report = (error: unknown, status: number, advice = ''): void => {
  console.error(`trilith: ${(error as Error).message}${advice}`);
  process.exitCode = status;
};

try {
  const settings = parse();
  if (settings === 'help') console.log(USAGE);
  else if (settings === 'version') console.log(`trilith ${packageVersion()}`);
  else serve(settings).catch((error: unknown) => { report(error, 1); });
} catch (error) {
  report(error, 2, '\nRun `npx trilith --help` for the options.');
}
