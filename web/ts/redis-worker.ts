// The script of the worker that runs a Redis server for a page. `createServer` starts it, or its `worker` option does.
import { realm } from './redis/realm.js';
import { runHost } from './redis/remote/host.js';
import type { Port } from './redis/remote/protocol.js';
import type { EngineSettings } from './store/options.js';

// Server-side rendering may import this outside a worker.
if ('WorkerGlobalScope' in globalThis) {
  const scope = globalThis as unknown as Port;
  scope.onmessage = ({ data }: MessageEvent<EngineSettings>) => void runHost(scope, realm, data);
  scope.postMessage({ ready: true }, []);
}
