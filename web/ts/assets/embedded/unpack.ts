// Turns modules and workers that are embedded in JavaScript back into what the package's files would provide.
//
// In dist/embedded, each file of this directory replaces the file of the same name in the parent directory. There is one
// file per asset, because bundlers emit every asset that a file names.

/** Decodes a gzipped module in Base64. The result is a response, so that the browser compiles while it decompresses. */
export const inflate = (gzipped: string): Response => {
  const text = atob(gzipped);
  const bytes = new Uint8Array(text.length);
  for (let index = 0; index < text.length; index++) bytes[index] = text.charCodeAt(index);
  const stream = new Response(bytes).body?.pipeThrough(new DecompressionStream('gzip'));
  return new Response(stream, { headers: { 'content-type': 'application/wasm' } });
};

/** Starts a worker from a script that expects its module in `GZIPPED_MODULE`, so that a bundle needs only one copy. */
export const startWorker = (name: string, script: string, gzipped: string): Worker => {
  const url = URL.createObjectURL(new Blob(['const GZIPPED_MODULE = "', gzipped, '";\n', script], { type: 'text/javascript' }));
  try {
    return new Worker(url, { name });
  } finally {
    URL.revokeObjectURL(url);
  }
};
