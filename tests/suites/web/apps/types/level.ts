// The entry that needs the optional peer. Compiled by ../types.mjs, never run.
import type { AbstractLevel } from 'abstract-level';
import { TrilithLevel } from 'trilith/level';

const db = new TrilithLevel<string, number>('name', { valueEncoding: 'json' });
export const level: AbstractLevel<Uint8Array, string, number> = db;
export const value: number | undefined = await db.get('key');
// @ts-expect-error: its values are numbers
await db.put('key', 'text');
