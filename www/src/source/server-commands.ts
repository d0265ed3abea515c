// Commands that a server answers about itself. A simulated node has no connection layer, so the replies are built here
// from the node's state. Fields that the simulation has no value for are left out.
import { version } from 'trilith/package.json';
import type { Ring } from 'trilith/ring';
import { bytesOf, readable } from '../asking/words.js';
import type { NodeView, Reply, RunningView, Word } from './source.js';

/** The simulator's wall clock at virtual time 0: `WALL_START_MS` in engine/store/src/sim/runtime.rs. */
const WALL_START_MS = 1_700_000_000_000;

const infoSections = (ring: Ring, node: NodeView, running: RunningView): Record<string, Record<string, string | number>> => {
  const [n, w, r] = ring.setting().quorum;
  return {
    Server: { trilith_version: version, redis_mode: 'cluster', simulated: 1, node_number: node.number, node_id: node.id ?? '' },
    Memory: { hash_table_bytes: running.hashTable.arenaBytes, memtable_bytes: running.memtable.bytes, block_cache_bytes: running.cacheBytes },
    Persistence: {
      disk_bytes: node.objects.reduce((sum, [, bytes]) => sum + bytes, 0),
      sstables: running.levels.flat().length,
      flushes: running.flushes,
      compactions: running.compactions,
    },
    Replication: {
      replication_factor: n,
      write_quorum: w,
      read_quorum: r,
      ranges_led: running.ranges.filter(({ role }) => role === 'master').length,
      replicas_held: running.ranges.length,
    },
    Cluster: { cluster_enabled: 1, unreachable_nodes: running.silent.length },
    Keyspace: { keys_in_replicas: running.keys },
  };
};

const info = (args: readonly Word[], ring: Ring, node: NodeView): string => {
  if (!node.running) throw new Error(`ERR node ${node.number} is ${node.state}; use another node`);
  const wanted = args.map((word) => readable(word).toLowerCase());
  const wantsAll = wanted.length === 0 || wanted.some((name) => ['all', 'default', 'everything'].includes(name));
  return Object.entries(infoSections(ring, node, node.running))
    .filter(([name]) => wantsAll || wanted.includes(name.toLowerCase()))
    .map(([name, fields]) => [`# ${name}`, ...Object.entries(fields).map((field) => field.join(':'))].join('\n'))
    .join('\n\n');
};

const time = (_: readonly Word[], ring: Ring, { skewMs }: NodeView): Reply => {
  const micros = (WALL_START_MS + skewMs) * 1000 + Math.round(ring.nowMs * 1000);
  return [Math.floor(micros / 1e6), micros % 1e6].map((part) => bytesOf(String(part)));
};

interface ServerCommand {
  arity: [min: number, max: number];
  reply(args: readonly Word[], ring: Ring, node: NodeView): Reply;
}

export const SERVER_COMMANDS: ReadonlyMap<string, ServerCommand> = new Map<string, ServerCommand>([
  ['PING', { arity: [0, 1], reply: ([message]) => (message === undefined ? 'PONG' : bytesOf(message)) }],
  ['ECHO', { arity: [1, 1], reply: ([message]) => bytesOf(message!) }],
  ['INFO', { arity: [0, Infinity], reply: info }],
  ['TIME', { arity: [0, 0], reply: time }],
]);
