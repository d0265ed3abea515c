import { readFileSync } from 'node:fs';

/** Reads the package's version from its manifest. */
export const packageVersion = (): string => (JSON.parse(readFileSync(new URL('../../package.json', import.meta.url), 'utf8')) as { version: string }).version;
