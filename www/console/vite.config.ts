// The console is a page of its own, for nodes to serve: the demo's ring is not in it, and nothing has to be compiled for it.
import { defineConfig } from 'vite';

/** Whom `npx vite console` shows, while somebody works on it. */
const NODE = process.env['TRILITH_HTTP'] ?? 'http://127.0.0.1:6380';

export default defineConfig({
  base: './',
  publicDir: '../public',
  build: {
    target: 'es2022',
    assetsInlineLimit: 0,
    // A part of the native crate, so that Rust alone builds a node with its console.
    outDir: '../../native/console',
    emptyOutDir: true,
    // For the third-party notices of a release (packaging/notices).
    license: { fileName: 'LICENSES.txt' },
    // The crate names these files.
    rolldownOptions: { output: { entryFileNames: 'console.js', chunkFileNames: '[name].js', assetFileNames: '[name][extname]' } },
  },
  oxc: { jsx: { runtime: 'automatic', importSource: 'preact' } },
  server: { fs: { allow: ['..'] }, proxy: { '/resp': { target: NODE, ws: true } } },
});
