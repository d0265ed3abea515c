// Reads a packaged module in Node.
import { readFileSync } from 'node:fs';

/** Reads the module's file, or else its embedded copy: bundlers for servers lose the file, or give it a browser's URL. */
export const readModule = async (locate: () => URL, importEmbedded: () => Promise<{ gzipped: string }>): Promise<Uint8Array> => {
  try {
    return readFileSync(locate());
  } catch {
    const [{ gzipped }, { gunzipSync }] = await Promise.all([importEmbedded(), import('node:zlib')]);
    return gunzipSync(Buffer.from(gzipped, 'base64'));
  }
};
