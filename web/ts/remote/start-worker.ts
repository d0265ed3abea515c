// Starts a worker, for a store or for a Redis server.
import { clearTimeout, setTimeout } from '../platform/timers.js';
import type { EngineSettings } from '../store/options.js';

/** The settings to send to a worker: the module's address is a string, resolved against the page's current one. */
export const forWorker = (settings: EngineSettings): EngineSettings => {
  const { wasm } = settings;
  return { ...settings, wasm: wasm instanceof URL ? wasm.href : typeof wasm === 'string' ? new URL(wasm, location.href).href : wasm };
};

/** A worker that has loaded; or why there is none. */
export const started = async (start: () => Worker, timeoutMs: number, signal?: AbortSignal): Promise<Worker | string> => {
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
    worker.onmessage = ({ data }: MessageEvent<object>) => {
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
