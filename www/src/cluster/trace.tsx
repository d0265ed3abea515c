// What clients ask for at this moment, at every node: MONITOR. It costs the nodes something, so it is begun by hand.
import { useEffect, useState } from 'preact/hooks';
import { Link } from '../source/cluster/link.js';
import { textIn } from '../source/cluster/resp.js';
import type { Console } from './model.js';

const LINES_MAX = 100;
const SHOW_MS = 250;
/** What the console itself asks, every second. */
const OWN = /\] "(HELLO|INFO|MONITOR|PING|RING)"/i;

interface Heard {
  id: number;
  node: number;
  at: string;
  words: string;
}

/** `1700000000.123456 [0 127.0.0.1:50000] "GET" "user:001"` */
const read = (line: string): [at: string, words: string] => {
  const [, seconds = '0', words = line] = /^([\d.]+) \[[^\]]*\] (.*)$/s.exec(line) ?? [];
  const time = new Date(Number(seconds) * 1000);
  return [`${time.toLocaleTimeString('en-GB')}.${String(time.getMilliseconds()).padStart(3, '0')}`, words.replaceAll(/"([^\s"\\]+)"/g, '$1')];
};

/** Listens to all nodes, and gives the function that ends that. */
const listen = (model: Console, show: (lines: readonly Heard[]) => void): (() => void) => {
  let lines: Heard[] = [];
  let lastId = 0;
  const add = (node: number, at: string, words: string): void => {
    lines = [...lines.slice(1 - LINES_MAX), { id: (lastId += 1), node, at, words }];
  };
  const links = (model.survey.peek()?.nodes ?? []).filter(({ heard }) => heard).map(({ number, member }) => {
    const link = new Link(model.pathTo(member.id), model.who, {
      hear: (line) => {
        const text = textIn(line);
        if (!OWN.test(text)) add(number, ...read(text));
      },
    });
    // MONITOR ends with its connection: each new one needs it again.
    link.state.subscribe(({ is, why }) => {
      if (is === 'open') link.ask('MONITOR').catch((error: unknown) => { add(number, '', (error as Error).message); });
      else if (is !== 'connecting') add(number, '', `(not tracing: ${why || 'authentication required'})`);
    });
    return link;
  });
  const timer = setInterval(() => { show(lines); }, SHOW_MS);
  return () => {
    clearInterval(timer);
    for (const link of links) link.end();
  };
};

export const Trace = ({ model }: { model: Console }) => {
  const [isOn, setOn] = useState(false);
  const [lines, setLines] = useState<readonly Heard[]>([]);
  useEffect(() => (isOn ? listen(model, setLines) : undefined), [isOn, model]);
  return (
    <>
      <h1>Trace</h1>
      <p class="soft">Streams client commands from all nodes, using MONITOR. Tracing slows down busy nodes.</p>
      <div class="do">
        <button type="button" class="button" aria-pressed={isOn} onClick={() => { setOn(!isOn); }}>{isOn ? 'Stop tracing' : 'Start tracing'}</button>
      </div>
      <ol class="trace small mono" aria-label="Commands">
        {lines.toReversed().map(({ id, node, at, words }) => (
          <li key={id}><span class="soft">{at} node {node}</span> {words}</li>
        ))}
      </ol>
    </>
  );
};
