// The build's second stage: the scripts and their types, from web/ts and from the glue of the first stage.
import { rm } from 'node:fs/promises';
import path from 'node:path';
import { log, node, WEB } from './progress.mjs';
import { filesIn, stampOf } from './stamp.mjs';
import { moduleFiles } from './wasm.mjs';

/** In the modules' directories, this stage writes only what it derives from the glue and the module. */
const isOutput = (file) => (/^dist\/wasm[^/]*\//.test(file) ? /\/(instance|inlined|types|worker-script)\./ : /\.(js|json|ts)$/).test(file);
const scriptFiles = () => filesIn('dist').filter(isOutput);

/** The modules are among the inputs, as the `inlined.js` files contain them. */
export const tsStamp = stampOf('ts', {
  inputs: () => [...filesIn('ts', 'tsconfig.json', 'package-lock.json', 'build/ts.mjs', 'build/package.mjs', 'build/bundles.mjs'), ...moduleFiles()],
  outputs: scriptFiles,
});

/** Builds the scripts and their types. */
export const buildTs = () =>
  tsStamp.record(async () => {
    log('compiling TypeScript');
    // Otherwise the output of a deleted source file would be packed.
    for (const file of scriptFiles()) await rm(path.join(WEB, file));
    await node('build/package.mjs');
    // Not imported earlier, as it needs the development dependencies.
    const { buildBundles, prepareStrings } = await import('./bundles.mjs');
    await prepareStrings();
    await node('node_modules/typescript/bin/tsc');
    await buildBundles();
  });
