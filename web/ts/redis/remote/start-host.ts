// The owner's handle on its host.
import { moduleOf } from '../../engine/module.js';
import { clearTimeout, setTimeout } from '../../platform/timers.js';
import { started } from '../../remote/start-worker.js';
import { buffersOf } from '../../remote/wire.js';
import { TrilithError } from '../../store/errors.js';
import { watchMember, type Member } from '../../tabs/election.js';
import { serverNamesOf } from '../../tabs/protocol.js';
import type { Config } from '../create.js';
import { runHost } from './host.js';
import type { Multiplexer } from './multiplexer.js';
import type { FromHost, Port, ToHost } from './protocol.js';

export interface HostHandle {
  /** The identity of its storage. */
  identity: string | undefined;
  admit(owner: Member, guest: Member): void;
  /** Resolves to whether the host still has its storage. An earlier probe that still waits is dropped, as one answer serves all tabs. */
  probe(): Promise<boolean>;
  stop(): void;
  /** Rejects if it has failed or was terminated. */
  closed: Promise<void>;
}

/** Runs the host in a worker if one starts, and otherwise in this thread, until `lifetime` aborts. */
const launch = async ({ platform, settings, onNotice }: Config, lifetime: AbortController): Promise<Port> => {
  const { signal } = lifetime;
  // A response cannot be sent to a worker.
  const wasm = settings.wasm instanceof Response ? await moduleOf(settings.wasm, platform) : settings.wasm;
  signal.throwIfAborted();
  const worker = platform.worker && (await started(platform.worker, settings.openTimeoutMs, signal));
  signal.throwIfAborted();
  if (typeof worker === 'object') {
    signal.addEventListener('abort', () => { worker.terminate(); });
    worker.onerror = ({ message }) => { lifetime.abort(new TrilithError('failed', `the worker failed (${message})`)); };
    worker.onmessageerror = () => { lifetime.abort(new TrilithError('failed', 'cannot deserialize a message from the worker')); };
    worker.postMessage({ ...settings, wasm });
    return worker;
  }
  if (worker !== undefined) onNotice(`trilith: cannot start a worker (${worker}); server "${settings.name}" runs in the page instead`);
  const { port1, port2 } = new MessageChannel();
  signal.addEventListener('abort', () => { port1.close(); });
  void runHost(port2, platform, { ...settings, wasm }, signal);
  return port1;
};

/** Starts a host, and attaches the multiplexer to it. `signal` terminates the host, during or after opening. */
export const startHost = async (config: Config, multiplexer: Multiplexer, signal?: AbortSignal): Promise<HostHandle> => {
  const lifetime = new AbortController();
  const terminate = (reason?: unknown): void => { lifetime.abort(reason); };
  signal?.addEventListener('abort', () => { terminate(signal.reason); }, { signal: lifetime.signal });
  const port = await launch(config, lifetime).catch((error: unknown) => {
    terminate();
    throw error;
  });
  const post = (message: ToHost, transfer: ArrayBuffer[] = []): void => { port.postMessage(message, transfer); };
  let onAlive: (isAlive: boolean) => void;
  const probe = (): Promise<boolean> => {
    post({ probe: true });
    return new Promise((resolve) => (onAlive = resolve));
  };
  let onOpened: (identity: string | undefined) => void;
  const opened = new Promise<string | undefined>((resolve) => (onOpened = resolve));
  const closed = new Promise<void>((resolve, reject) => {
    lifetime.signal.throwIfAborted();
    lifetime.signal.addEventListener('abort', () => {
      port.onmessage = null;
      reject(TrilithError.from(lifetime.signal.reason));
    });
    port.onmessage = ({ data }: MessageEvent<FromHost>) => {
      if ('frames' in data) multiplexer.receive(data.frames);
      else if ('opened' in data) onOpened(data.identity);
      else if ('alive' in data) onAlive(data.alive);
      else if (data.error) terminate(data.error);
      else resolve();
    };
  }).finally(terminate);
  const identity = await Promise.race([opened, closed.then(() => undefined)]);
  multiplexer.attach({ isOwn: true, send: (frames) => { post({ frames }, buffersOf(frames.flat())); } });
  const stop = (): void => {
    const timer = setTimeout(() => { terminate(new TrilithError('unknown', 'timed out closing the server')); }, config.closeTimeoutMs);
    lifetime.signal.addEventListener('abort', () => { clearTimeout(timer); });
    post({ stop: true });
  };
  const admit = (owner: Member, guest: Member): void => {
    post({ admit: guest, owner });
    // Not in the worker: one that starts after the site's data was cleared does not see the locks of older pages.
    watchMember(serverNamesOf(config.settings), guest, lifetime.signal, () => { post({ dismiss: guest }); });
  };
  return { identity, admit, probe, stop, closed };
};
