// A Redis server in Node.
import type { Backend } from './redis/backend.js';
import { create, type Config } from './redis/create.js';
import { Engine } from './redis/engine.js';
import { listen } from './redis/listen.js';
import { nodeServer } from './redis/node.js';
import type { CreateServer } from './redis/options.js';
import type { Listen } from './redis/server.js';
import { SharedServerBackend } from './sharing/server.js';

export * from './redis/api.js';

const openBackend = ({ platform, settings }: Config): Promise<Backend> => {
  const open = (): Promise<Engine> => Engine.open(platform, settings);
  return settings.sharedInProcess ? SharedServerBackend.open(settings, open) : open();
};

const listenOnce: Listen = (backend, port) => (backend instanceof SharedServerBackend ? backend.listen(listen, port) : listen(backend, port));

/** Starts a server, with its data in the directory `name`, or without a name in memory. */
export const createServer: CreateServer = (name, options = {}) => create(nodeServer, name, options, openBackend, listenOnce);
