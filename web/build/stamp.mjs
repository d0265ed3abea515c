// Records what each stage of the build read and wrote, so that packing repeats only the stages that are out of date.
//
// Stamps are hashes of contents, as checkouts and caches change modification times. They cover the outputs too: whatever
// replaces a module, a quick build for one, invalidates the stamp.
import { createHash } from 'node:crypto';
import { existsSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { WEB } from './progress.mjs';

/** The files at or below these paths. All paths are relative to the package's directory. */
export const filesIn = (...paths) =>
  paths.flatMap((name) => {
    const status = statSync(path.join(WEB, name), { throwIfNoEntry: false });
    if (!status?.isDirectory()) return status ? [name] : [];
    const entries = readdirSync(path.join(WEB, name)).filter((entry) => entry !== 'target' && !entry.startsWith('.'));
    return filesIn(...entries.sort().map((entry) => `${name}/${entry}`));
  });

const hashOf = (files) => {
  const hash = createHash('sha256');
  for (const file of files) {
    const bytes = readFileSync(path.join(WEB, file));
    hash.update(`${file}\0${bytes.length}\0`).update(bytes);
  }
  return hash.digest('hex');
};

/** The stamp of one stage. `inputs` and `outputs` list its files. */
export const stampOf = (name, { inputs, outputs }) => {
  const file = path.join(WEB, 'dist', `.${name}.stamp`);
  const textOf = (inputHash) => `${inputHash} ${hashOf(outputs())}\n`;
  return {
    isCurrent: () => existsSync(file) && readFileSync(file, 'utf8') === textOf(hashOf(inputs())),
    /** Runs the stage and stamps it. Inputs are hashed first, so that an edit during the build is noticed later. */
    record: async (build) => {
      const inputHash = hashOf(inputs());
      await build();
      writeFileSync(file, textOf(inputHash));
    },
  };
};
