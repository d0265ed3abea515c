// Vitest evaluates this module once for each test file that imports it, so every file has an empty server of its own.
import { createServer } from 'trilith/redis';
import { afterAll } from 'vitest';

export const server = await createServer();
export const address = await server.listen();

afterAll(() => server.close());
