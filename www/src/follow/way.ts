// The way of one request, put together from the trace: which packets it caused, and when it was where.
import { explainedIn, type Explained } from '../source/explained.js';
import type { Frame } from '../source/frame.js';
import type { Asked, Packet, Source } from '../source/source.js';
import type { TraceRow } from '../source/trace.js';
import type { Session } from '../state/session.js';

export type Verb = 'SET' | 'GET' | 'DEL';

export interface Wish {
  verb: Verb;
  key: string;
  value: string;
  node: number;
}

/** A packet on the way of the request. */
export interface Hop {
  id: number;
  from: number;
  to: number;
  kind: string;
  sentMs: number;
  /** 0 if it never arrived. */
  arrivesMs: number;
  packet: Packet | undefined;
}

export interface Way {
  wish: Wish;
  asked: Asked;
  range: number;
  master: number;
  hops: Hop[];
  /** When the master appended it, had it on its disk, knew that enough copies have it, and applied it. */
  appendedMs: number | undefined;
  storedMs: number | undefined;
  quorumMs: number | undefined;
  appliedMs: number | undefined;
  /** Where the key is, and what the master's store looks into to find it. */
  explained: Explained;
}

/** What comes after the answer still belongs to the picture for so long: the last copy. */
const AFTER_MS = 130;

const wordsOf = ({ verb, key, value }: Wish): string[] => (verb === 'SET' ? [verb, key, value] : [verb, key]);

/** The first row that is so. */
const first = (rows: readonly TraceRow[], is: (row: TraceRow) => boolean): TraceRow | undefined => rows.find(is);

/** The packets of one write or read among all that were sent. */
const hopsOf = (rows: readonly TraceRow[], messageKinds: readonly string[], about: {
  range: number; asked: Asked; node: number; master: number; index: number;
}): Omit<Hop, 'packet'>[] => {
  const { range, asked, node, master, index } = about;
  const seen = new Set<string>();
  const hops: Omit<Hop, 'packet'>[] = [];
  for (const row of rows) {
    if (row.kind !== 'sent' || row.atMs < asked.askedMs) continue;
    const kind = messageKinds[row.detail] ?? '';
    const [from, to] = [row.node, row.other];
    const isAsk = ['write', 'read', 'ask-index'].includes(kind) && row.range === range && from === node && row.atMs <= asked.answeredMs;
    const isCopy = kind === 'append' && row.range === range && from === master && index > 0 && row.index >= index;
    const isStored = kind === 'report' && row.range === range && to === master && index > 0 && row.index >= index;
    // Answers name no range: it is the one that ended the waiting.
    const isAnswer = ['written', 'answer', 'read-index'].includes(kind) && to === node && Math.abs(row.more - asked.answeredMs) < 0.02;
    const name = `${kind} ${from} ${to}`;
    if (!(isAsk || isCopy || isStored || isAnswer) || seen.has(name)) continue;
    seen.add(name);
    hops.push({ id: row.id, from, to, kind, sentMs: row.atMs, arrivesMs: row.more });
  }
  return hops;
};

/** Asks, and follows the request to its end. */
export const follow = async (source: Source, session: Session, wish: Wish, w: number): Promise<Way> => {
  const rows: TraceRow[] = [];
  const latest: { frame?: Frame } = {};
  const leave = source.listen((frame, more) => {
    rows.push(...more);
    latest.frame = frame;
  });
  try {
    const asked = await session.send(wordsOf(wish), wish.node);
    const answeredAt = latest.frame?.nowMs ?? 0;
    await new Promise<void>((resolve) => {
      const stop = source.listen((frame) => {
        // One that begins anew has no more to say of this request.
        if (frame.nowMs < asked.answeredMs + AFTER_MS && frame.nowMs >= answeredAt) return;
        stop();
        resolve();
      });
    });
    const range = first(rows, ({ kind, id }) => kind === 'asked' && id === asked.id)?.range ?? -1;
    const isOurs = (row: TraceRow): boolean => row.range === range && row.atMs >= asked.askedMs && row.atMs <= asked.answeredMs;
    const appended = wish.verb === 'GET' ? undefined : first(rows, (row) => isOurs(row) && row.kind === 'appended' && row.detail === 1);
    const confirmed = first(rows, (row) => isOurs(row) && row.kind === 'confirmed');
    // Where the trace does not tell who led the range, the picture does.
    const pictured = range < 0 ? undefined : latest.frame?.master(range);
    const master = appended?.node ?? confirmed?.node ?? pictured ?? 0;
    const explained = await explain(source, wish.key, master);
    const index = appended?.index ?? 0;
    const atMaster = (kind: string): number | undefined =>
      first(rows, (row) => isOurs(row) && row.kind === kind && row.node === master && row.index >= index)?.atMs;
    const acks = rows.filter((row) => isOurs(row) && row.kind === 'acked' && row.node === master && row.index >= index);
    const storedMs = appended && atMaster('stored');
    const hops = hopsOf(rows, source.messageKinds, { range, asked, node: wish.node, master, index });
    return {
      wish, asked, range, master, explained,
      hops: await Promise.all(hops.map(async (hop) => ({ ...hop, packet: await source.packet(hop.id) }))),
      appendedMs: appended?.atMs,
      storedMs,
      quorumMs: appended ? (w < 2 ? storedMs : acks[w - 2]?.atMs) : confirmed?.atMs,
      appliedMs: appended && atMaster('applied'),
    };
  } finally {
    leave();
  }
};

/** What the key's leader says of its way; without one that is known, any node is asked. */
const explain = async (source: Source, key: string, master: number): Promise<Explained> => {
  const { reply, error } = await source.ask(['EXPLAIN', 'FIELDS', 'GET', key], { node: master || 1 });
  const [explained] = explainedIn(reply);
  if (!explained) throw new Error(error ?? 'cannot locate the key: EXPLAIN returned no result');
  return explained;
};
