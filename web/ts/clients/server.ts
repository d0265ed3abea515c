// The in-memory servers behind `trilith/ioredis` and `trilith/node-redis`: one for each address that a client is given.
import { Connection } from '../redis/connection.js';
import { Engine } from '../redis/engine.js';
import { nodeServer } from '../redis/node.js';
import { serverSettingsOf } from '../redis/options.js';
import { SharedServerBackend } from '../sharing/server.js';
import { KeepAlive } from './keep-alive.js';

/** The options of a client that select its server. */
export interface ClientAddress {
  host?: string | undefined;
  port?: number | string | undefined;
  path?: string | null | undefined;
}

/** Libraries differ in which of these they use by default. */
const LOOPBACK_HOSTS = ['', 'localhost', '127.0.0.1', '::1', '[::1]'];

const nameOf = ({ host, port, path }: ClientAddress): string => {
  const lowerCase = (host ?? '').toLowerCase();
  return path || `${LOOPBACK_HOSTS.includes(lowerCase) ? 'localhost' : lowerCase}:${port ?? 6379}`;
};

export interface RunningServer {
  backend: SharedServerBackend;
  keepAlive: KeepAlive;
}

const servers = new Map<string, InProcessServer>();

/** Starts on first use, and runs until the process ends or a client sends SHUTDOWN. */
export class InProcessServer {
  readonly #running: Promise<RunningServer>;
  /** The last set-up, while any is running. Never rejects. */
  #pendingSetUp: Promise<void> | undefined;

  private constructor(name: string) {
    const settings = serverSettingsOf(nodeServer, name, { storage: 'memory' });
    const open = (): Promise<Engine> => Engine.open(nodeServer, settings);
    this.#running = SharedServerBackend.open(settings, open).then((backend) => ({ backend, keepAlive: new KeepAlive(backend) }));
    const forget = (): boolean => servers.delete(name);
    this.#running.then(({ backend }) => backend.closed).then(forget, forget);
  }

  static at(address: ClientAddress): InProcessServer {
    const name = nameOf(address);
    const server = servers.get(name) ?? new InProcessServer(name);
    servers.set(name, server);
    return server;
  }

  /** Resolves once the server is running, and all set-up that was requested earlier has finished. */
  async ready(): Promise<RunningServer> {
    await this.#pendingSetUp;
    return this.#running;
  }

  get pendingSetUp(): Promise<void> | undefined {
    return this.#pendingSetUp;
  }

  /** Runs commands before any that clients send later. */
  setUp(run: (connection: Connection) => Promise<unknown>): Promise<void> {
    const done = this.ready().then(async ({ backend }) => {
      const connection = new Connection(backend, {});
      await run(connection).finally(() => connection.close());
    });
    const finish = (): void => { if (this.#pendingSetUp === pending) this.#pendingSetUp = undefined; };
    const pending = (this.#pendingSetUp = done.then(finish, finish));
    return done;
  }

  /** Creates a user with all permissions unless it exists, so that a client can keep its production credentials. */
  admit(username: string | undefined): void {
    if (!username || username === 'default') return;
    // This fails if a test has set a password. The client's login then decides.
    void this.setUp(async (connection) => {
      if ((await connection.call('ACL', 'GETUSER', username)) === null) await connection.call('ACL', 'SETUSER', username, 'on', 'nopass', '~*', '&*', '+@all');
    });
  }
}
