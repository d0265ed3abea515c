// One node, taken apart: the layers that its keys lie in.
import { useEffect, useState } from 'preact/hooks';
import { Disk } from '../inside/disk.js';
import { Memory } from '../inside/memory.js';
import { Choice } from '../parts/choice.js';
import { count, counted } from '../parts/units.js';
import type { NodeView, RunningView } from '../source/source.js';
import type { Model } from '../state/model.js';
import { LOAD } from '../state/start.js';

const LOOK_MS = 400;
/** Each key once, as fast as the ring takes them. */
const FILL = 'load 4000 100000 sequence 0 16';
const FILL_SPEED = 4;

/** What is in a node, looked at again and again. */
const useNode = (model: Model, number: number): NodeView | undefined => {
  const [view, setView] = useState<NodeView>();
  useEffect(() => {
    let isOver = false;
    const look = async (): Promise<void> => {
      const seen = await model.source.inspect(number).catch(() => undefined);
      if (isOver) return;
      setView(seen);
      timer = setTimeout(() => void look(), LOOK_MS);
    };
    let timer = setTimeout(() => void look());
    return () => {
      isOver = true;
      clearTimeout(timer);
    };
  }, [model, number]);
  return view?.number === number ? view : undefined;
};

const Fill = ({ model }: { model: Model }) => {
  const load = model.setting.value?.load;
  const isFilling = load?.[2] === 'sequence' && load[0] > 0;
  const [before, setBefore] = useState<number>();
  useEffect(() => {
    if (isFilling || before === undefined) return;
    model.speed(before);
    setBefore(undefined);
    void model.act(LOAD);
  }, [isFilling]);
  const fill = async (): Promise<void> => {
    setBefore(model.pace.peek().wished);
    model.speed(FILL_SPEED);
    await model.act(FILL);
  };
  return (
    <button type="button" class="button" disabled={isFilling} onClick={() => { void fill(); }}>
      {isFilling ? 'Writing keys…' : 'Write 100,000 keys'}
    </button>
  );
};

const Numbers = ({ view }: { view: RunningView }) => {
  const asked = view.cacheHits + view.cacheMisses;
  const numbers: [string, string][] = [
    ['keys', count(view.keys)],
    ['flushes / compactions', `${count(view.flushes)} / ${count(view.compactions + view.moves)}`],
    ['block cache hit rate', asked === 0 ? '–' : `${Math.round((view.cacheHits / asked) * 100)} %`],
  ];
  return (
    <dl class="numbers">
      {numbers.map(([name, value]) => <div key={name}><dt class="small soft">{name}</dt><dd>{value}</dd></div>)}
    </dl>
  );
};

const Archive = ({ view }: { view: RunningView }) => {
  if (!view.archive) return null;
  // Each command is a few lines of Redis's protocol: the words are those that begin neither with * nor with $.
  const words = view.archive.tail.split(/\r?\n\*\d+\r?\n/).slice(1).map((command) => command.split(/\r?\n/).filter((line) => !/^[$#]/.test(line)).join(' ').trim());
  return (
    <section class="layer">
      <header>
        <h2>Archive</h2>
        <p class="small soft">Redis-compatible AOF</p>
      </header>
      <ol class="tail mono small">{words.slice(-5).map((line, at) => <li key={at}>{line}</li>)}</ol>
    </section>
  );
};

export const Inside = ({ model }: { model: Model }) => {
  const nodes = model.alive.value;
  const number = model.chosen.value ?? nodes[0]?.number ?? 1;
  const view = useNode(model, number);
  const running = view?.running;
  return (
    <>
      <h1>Inside a node</h1>
      <Choice name="Node" options={nodes.map((node) => [node.number, String(node.number)] as const)} value={number} onChange={(chosen) => { model.chosen.value = chosen; }} />
      {running && (
        <>
          <Memory view={running} />
          <Disk view={running} />
          <Archive view={running} />
          <Numbers view={running} />
        </>
      )}
      {view && !running && (
        <p class="soft">Node {number} is {view.state}. It has no state in memory, and {counted(view.objects.length, 'file')} on disk.</p>
      )}
      <Fill model={model} />
    </>
  );
};
