// The way of a request in sentences, each with the moment from which it is true.
import { nodeList } from '../parts/units.js';
import type { Way } from './way.js';

export interface WayStep {
  name: string;
  says: string;
  /** Milliseconds after the client asked. */
  afterMs: number;
}

const number = (value: number): string => value.toLocaleString('en');

const answerOf = ({ asked: { reply, error } }: Way): string => {
  if (error !== undefined) return error;
  if (reply === null) return '(nil): the key does not exist';
  return reply instanceof Uint8Array ? `“${new TextDecoder().decode(reply)}”` : String(reply);
};

const passesOn = ['write', 'read', 'ask-index'];

/** Where it goes, up to the node that leads it. */
const towards = ({ wish, explained: { slot, position }, range, master, hops, asked }: Way): WayStep[] => {
  // Between two leaders a node may ask others, and lead the range itself in the end.
  const passedOn = master === wish.node ? undefined : hops.find(({ kind, from }) => passesOn.includes(kind) && from === wish.node);
  const around = ((position / 2 ** 32) * 100).toFixed(1);
  return [
    { name: 'Hash', says: `the key hashes to slot ${number(slot)} of 16,384`, afterMs: 0 },
    { name: 'Range', says: `range ${range}, ${around} % around the ring`, afterMs: 0 },
    {
      name: 'Leader',
      says: passedOn ? `node ${master}, contacted by node ${wish.node}` : master > 0 ? `node ${master}, which received the request` : 'none at the moment',
      afterMs: passedOn ? passedOn.arrivesMs - asked.askedMs : 0,
    },
  ];
};

export const stepsOf = (way: Way): WayStep[] => {
  const { wish, asked, master, hops } = way;
  const steps = towards(way);
  const add = (name: string, says: string, atMs: number | undefined): void => {
    if (atMs !== undefined) steps.push({ name, says, afterMs: atMs - asked.askedMs });
  };
  const copies = hops.filter(({ kind }) => kind === 'append');
  add('WAL', 'appended to the leader’s write-ahead log', way.appendedMs);
  add('Replicate', `log entry sent to ${nodeList(copies.map(({ to }) => to))}`, copies[0]?.sentMs);
  add('Quorum', wish.verb === 'GET' ? `node ${master} is confirmed as leader` : 'enough replicas have stored it (W)', way.quorumMs);
  add('Apply', 'written to the memtable and hash table', way.appliedMs);
  add(asked.error === undefined ? 'Reply' : 'Error', answerOf(way), asked.answeredMs);
  return steps;
};
