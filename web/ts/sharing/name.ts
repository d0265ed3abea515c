// The names under which engines are shared.
import { existsSync, realpathSync } from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import type { EngineSettings } from '../store/options.js';

/** Resolves the symbolic links in an absolute path whose end may not exist yet. */
const realPathOf = (path: string): string => {
  if (existsSync(path)) return realpathSync.native(path);
  return dirname(path) === path ? path : join(realPathOf(dirname(path)), basename(path));
};

/** The same for every path of a directory. */
export const sharedNameOf = ({ name, storage }: EngineSettings): string => `${storage} ${storage === 'memory' ? name : realPathOf(resolve(name))}`;
