// Connects every ioredis client in this process to in-process servers, also those of libraries that load ioredis themselves.
// Aliases and `vi.mock` do not reach such libraries in Vitest.
import Module from 'node:module';
import { Redis } from 'ioredis/built/index.js';
import { redirect } from './clients/ioredis.js';
import { isInJest } from './platform/jest.js';

const IOREDIS = /(^|[\\/])ioredis([\\/]built[\\/]index\.js)?$/;

// Jest has its own loader, so some clients would silently connect to real servers.
if (isInJest()) throw new Error("trilith/ioredis/register does not work in Jest; configure moduleNameMapper: { '^ioredis$': 'trilith/ioredis' }");

redirect(Redis);

// A library may have its own copy of ioredis. Node 20 has no public hook for `require`.
const loader = Module as unknown as { _load(request: string, ...rest: unknown[]): unknown };
const { _load } = loader;
loader._load = function (request, ...rest) {
  const exports = _load.call(this, request, ...rest);
  if (IOREDIS.test(request) && typeof exports === 'function') redirect(exports as typeof Redis);
  return exports;
};
