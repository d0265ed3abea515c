// The module `virtual:commands`: what docs/reference/commands.md, which is made from the engine's own table, says of each command.
import { readFile } from 'node:fs/promises';
import type { Plugin } from 'vite';

const TABLE = new URL('../../docs/reference/commands.md', import.meta.url);
const MODULE = 'virtual:commands';
/** Commands of these sections are about a connection or a server: a ring in a page has neither. */
const ELSEWHERE = ['Connection', 'Cluster', 'Server', 'Scripting'];
/** But for these. */
const HERE = ['DBSIZE', 'ECHO', 'EXPLAIN', 'FLUSHALL', 'FLUSHDB', 'INFO', 'PING', 'SELECT', 'TIME'];
const COLLECTION = /`@(list|set|hash|sortedset|geo|stream)`/;

const read = (text: string) =>
  text.split(/^## /m).slice(1).flatMap((section) => {
    const title = section.split('\n', 1)[0]!.trim();
    const isElsewhere = ELSEWHERE.includes(title);
    const group = title.toLowerCase().replaceAll(/\W+/g, '-');
    return section.split(/^### /m).slice(1).flatMap((command) => {
      const name = command.split('\n', 1)[0]!.trim();
      const [, usage = '', summary = ''] = /```\n(.*?)\n```\s+(.*?)\n/s.exec(command) ?? [];
      if (isElsewhere && !HERE.includes(name)) return [];
      return [{ name, usage, summary, group, isWrite: command.includes('`@write`'), isCollection: COLLECTION.test(command) }];
    });
  });

export const commands = (): Plugin => ({
  name: 'commands',
  resolveId: (id) => (id === MODULE ? MODULE : undefined),
  async load(id) {
    if (id !== MODULE) return undefined;
    const all = read(await readFile(TABLE, 'utf8'));
    if (!all.some(({ name, isWrite }) => name === 'SET' && isWrite)) throw new Error('cannot parse docs/reference/commands.md: SET is not listed as a write command; update build/commands.ts to its format');
    return `export default ${JSON.stringify(all)}`;
  },
});
