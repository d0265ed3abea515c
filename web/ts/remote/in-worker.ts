// A store whose engine runs in a worker of its own, so that the page is never kept waiting by it.
import type { Listener } from '../engine/calls.js';
import { TrilithError } from '../store/errors.js';
import type { EngineSettings } from '../store/options.js';
import { RemoteBackend } from './remote-backend.js';
import { started } from './start-worker.js';
import type { FromWorker, ToWorker } from './wire.js';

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
