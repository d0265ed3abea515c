// How the nodes have done since the page was opened: one sample a survey.
import type { Columns } from '../parts/line-chart.js';
import type { Survey } from '../source/cluster/survey.js';

interface Sample {
  atMs: number;
  commands: ReadonlyMap<number, number>;
  pingMs: ReadonlyMap<number, number>;
}

const SAMPLES_MAX = 300;

export class History {
  readonly #samples: Sample[] = [];

  take({ atMs, nodes }: Survey): void {
    const of = (value: (heard: NonNullable<Survey['nodes'][number]['heard']>) => number): Map<number, number> =>
      new Map(nodes.flatMap(({ number, heard }) => (heard ? [[number, value(heard)] as const] : [])));
    this.#samples.push({ atMs, commands: of(({ info }) => Number(info.get('total_commands_processed'))), pingMs: of(({ pingMs }) => pingMs) });
    if (this.#samples.length > SAMPLES_MAX) this.#samples.shift();
  }

  /** Commands a second. A node that has started again counts from 0. */
  rates(nodes: readonly number[]): Columns {
    return this.#columns(nodes, (node, now, before) => {
      const [count, then] = [now.commands.get(node), before.commands.get(node)];
      if (count === undefined || then === undefined || count < then) return null;
      return ((count - then) * 1000) / (now.atMs - before.atMs);
    });
  }

  /** Milliseconds from this page to the node and back. */
  pings(nodes: readonly number[]): Columns {
    return this.#columns(nodes, (node, now) => now.pingMs.get(node) ?? null);
  }

  #columns(nodes: readonly number[], value: (node: number, now: Sample, before: Sample) => number | null): Columns {
    const samples = this.#samples;
    const beganMs = samples[0]?.atMs ?? 0;
    const rest = samples.slice(1);
    return [
      rest.map(({ atMs }) => Math.round((atMs - beganMs) / 100) / 10),
      ...nodes.map((node) => rest.map((now, place) => value(node, now, samples[place]!))),
    ];
  }
}
