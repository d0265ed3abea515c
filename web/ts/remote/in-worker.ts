// A store whose engine runs in a worker of its own, so that the page is never kept waiting by it.
import type { Listener } from '../engine/calls.js';
import { TrilithError } from '../store/errors.js';
import type { EngineSettings } from '../store/options.js';
import { RemoteBackend } from './remote-backend.js';
import type { FromWorker, ToWorker } from './wire.js';

/** The settings to send to a worker: the module's address is a string, resolved against the page's current one. */
export const forWorker = (settings: EngineSettings): EngineSettings => {
  const { wasm } = settings;
  return { ...settings, wasm: wasm instanceof URL ? wasm.href : typeof wasm === 'string' ? new URL(wasm, location.href).href : wasm };
};

/** A worker that has loaded; or why there is none. */
const started = async (start: () => Worker, timeoutMs: number, signal?: AbortSignal): Promise<Worker | string> => {
  let worker: Worker;
  try {
    worker = start();
  } catch (error) {
    return error instanceof Error ? error.message : String(error);
  }
  let timer: ReturnType<typeof setTimeout> | undefined;
  const why = await new Promise<string | undefined>((resolve) => {
    signal?.addEventListener('abort', () => { resolve('aborted'); });
    timer = setTimeout(() => { resolve(`timed out after ${timeoutMs} ms`); }, timeoutMs);
    worker.onmessage = ({ data }: MessageEvent<FromWorker>) => {
      if ('ready' in data) resolve(undefined);
    };
    worker.onerror = (event) => {
      event.preventDefault();
      resolve(event.message || 'its script failed to load');
    };
  });
  clearTimeout(timer);
  if (why === undefined) return worker;
  worker.terminate();
  return why;
};

/**
 * The store in a worker; `undefined` if none starts, which is told first. `signal` terminates it, during or after opening.
 *
 * @throws {TrilithError} what opening fails with
 */
export const inWorker = async (
  start: () => Worker,
  settings: EngineSettings,
  listener: Listener,
  onFailure: (why: string) => void,
  signal?: AbortSignal,
): Promise<RemoteBackend | undefined> => {
  const worker = await started(start, settings.openTimeoutMs, signal);
  if (typeof worker === 'string') {
    signal?.throwIfAborted();
    onFailure(worker);
    return undefined;
  }
  const post = (message: ToWorker, transfer: ArrayBuffer[] = []): void => {
    worker.postMessage(message, transfer);
  };
  let onClosed: (error: TrilithError | undefined) => void = () => {};
  const backend = new RemoteBackend(
    {
      transfers: true,
      send: post,
      terminate: () => { worker.terminate(); },
      close: async () => {
        try {
          await new Promise<void>((resolve, reject) => {
            onClosed = (error) => {
              if (error) reject(error);
              else resolve();
            };
            post({ close: true });
          });
        } finally {
          worker.terminate();
        }
      },
    },
    listener,
  );
  await new Promise<void>((resolve, reject) => {
    const fail = (error: TrilithError): void => {
      reject(error);
      backend.fail(error);
    };
    signal?.addEventListener('abort', () => {
      const error = TrilithError.from(signal.reason);
      worker.terminate();
      fail(error);
      onClosed(error);
    });
    worker.onmessage = ({ data }: MessageEvent<FromWorker>) => {
      if ('opened' in data) resolve();
      else if ('failed' in data) fail(TrilithError.from(data.failed));
      else if ('closed' in data) onClosed(data.error && TrilithError.from(data.error));
      else if (!('ready' in data)) backend.receive(data);
    };
    worker.onmessageerror = () => { fail(new TrilithError('failed', 'cannot deserialize a message from the worker')); };
    worker.onerror = (event) => { reject(new TrilithError('failed', `the worker failed (${event.message})`)); };
    try {
      post({ open: settings });
    } catch (error) {
      reject(TrilithError.from(error));
    }
  }).catch((error: unknown) => {
    worker.terminate();
    throw error;
  });
  return backend;
};
