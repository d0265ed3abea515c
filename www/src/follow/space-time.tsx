// Who said what to whom, and when: a line for each node, time running down, an arrow for each packet.
import { colourOf } from '../picture/palette.js';
import type { Hop, Way } from './way.js';

const WIDTH = 460;
const HEIGHT = 380;
const TOP = 38;
const SIDE = 44;
/** Arrows that begin at one point have parted by then. */
const LABEL_AT = 0.7;

const SAYS: Record<string, string> = {
  write: 'forward write',
  read: 'forward read',
  'ask-index': 'get read index',
  append: 'append',
  report: 'ack',
  written: 'write reply',
  answer: 'read reply',
  'read-index': 'read index',
};

export const nameOf = (hop: Hop): string => SAYS[hop.kind] ?? hop.kind;

interface Props {
  way: Way;
  /** Up to which moment it is shown, in milliseconds after the client asked. */
  untilMs: number;
  chosen: Hop | undefined;
  onChoose(hop: Hop): void;
}

export const endOf = (way: Way): number =>
  Math.max(way.asked.answeredMs, ...way.hops.map(({ arrivesMs }) => arrivesMs)) - way.asked.askedMs;

export const SpaceTime = ({ way, untilMs, chosen, onChoose }: Props) => {
  const { asked, wish, master, hops } = way;
  const nodes = [...new Set([wish.node, master, ...hops.flatMap(({ from, to }) => [from, to])])].filter((node) => node > 0);
  const columns = [0, ...nodes];
  const x = (node: number): number => SIDE + (columns.indexOf(node) / Math.max(columns.length - 1, 1)) * (WIDTH - 2 * SIDE);
  const endMs = Math.max(endOf(way), 1);
  const y = (atMs: number): number => TOP + 22 + ((atMs - asked.askedMs) / endMs) * (HEIGHT - TOP - 44);
  const now = y(asked.askedMs + untilMs);

  const arrow = (hop: Hop) => {
    const isLost = hop.arrivesMs === 0;
    const [x1, y1, y2] = [x(hop.from), y(hop.sentMs), y(isLost ? hop.sentMs + endMs * 0.08 : hop.arrivesMs)];
    const x2 = isLost ? (x1 + x(hop.to)) / 2 : x(hop.to);
    const share = Math.max(0, Math.min(1, (now - y1) / Math.max(y2 - y1, 0.1)));
    if (share === 0) return null;
    const end = { x: x1 + (x2 - x1) * share, y: y1 + (y2 - y1) * share };
    const turn = (Math.atan2(y2 - y1, x2 - x1) * 180) / Math.PI;
    const label = `${nameOf(hop)}: node ${hop.from} to node ${hop.to}, ${isLost ? 'lost' : `${(hop.arrivesMs - hop.sentMs).toFixed(1)} ms`}`;
    return (
      <g
        key={`${hop.id} ${hop.kind}`}
        class={`hop ${chosen === hop ? 'chosen' : ''}`}
        role="button"
        tabindex={0}
        aria-label={label}
        aria-pressed={chosen === hop}
        onClick={() => { onChoose(hop); }}
        onKeyDown={(event) => {
          if (event.key !== 'Enter' && event.key !== ' ') return;
          event.preventDefault();
          onChoose(hop);
        }}
      >
        <path class="reach" d={`M${x1} ${y1}L${end.x} ${end.y}`} />
        <path class="shaft" d={`M${x1} ${y1}L${end.x} ${end.y}`} />
        <path d="M0 0-8-4-8 4z" transform={`translate(${end.x} ${end.y}) rotate(${turn})`} />
        {share === 1 && (
          <text x={x1 + (x2 - x1) * LABEL_AT} y={y1 + (y2 - y1) * LABEL_AT - 5} text-anchor="middle">{nameOf(hop)}</text>
        )}
      </g>
    );
  };

  return (
    <svg class="space-time" viewBox={`0 0 ${WIDTH} ${HEIGHT}`} role="group" aria-label="Message sequence diagram">
      {columns.map((node) => (
        <g key={node}>
          <path class="lane" d={`M${x(node)} ${TOP}V${HEIGHT - 8}`} />
          {node === 0 ? (
            <text class="who" x={x(0)} y={TOP - 14} text-anchor="middle">client</text>
          ) : (
            <>
              <circle cx={x(node)} cy={TOP - 18} r="14" style={{ stroke: colourOf(node) }} />
              <text class="who" x={x(node)} y={TOP - 13} text-anchor="middle">{node}</text>
            </>
          )}
        </g>
      ))}
      <path class="client" d={`M${x(0)} ${y(asked.askedMs)}H${x(wish.node)}`} />
      {now >= y(asked.answeredMs) && <path class="client" d={`M${x(wish.node)} ${y(asked.answeredMs)}H${x(0)}`} />}
      {hops.map(arrow)}
      {way.quorumMs !== undefined && now >= y(way.quorumMs) && (
        <circle class="quorum" cx={x(master)} cy={y(way.quorumMs)} r="6" style={{ fill: colourOf(master) }} />
      )}
      <path class="now" d={`M8 ${now}H${WIDTH - 8}`} />
    </svg>
  );
};
