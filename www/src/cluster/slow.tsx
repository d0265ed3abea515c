// The commands that took longest, of all nodes.
import { useEffect, useState } from 'preact/hooks';
import { quoted } from '../asking/words.js';
import { listIn, textIn } from '../source/cluster/resp.js';
import type { Reply } from '../source/source.js';
import type { Console } from './model.js';

const LOOK_MS = 3000;
const ENTRIES_MAX = 50;

interface Entry {
  key: string;
  node: number;
  at: Date;
  tookUs: number;
  words: string;
  from: string;
}

const entryOf = (node: number, entry: Reply): Entry => {
  const [number, atS, tookUs, words, from] = listIn(entry);
  const shown = listIn(words).map((word) => (word instanceof Uint8Array ? quoted(word).replace(/^"([^\s"]+)"$/, '$1') : textIn(word)));
  return { key: `${node} ${number}`, node, at: new Date(Number(atS) * 1000), tookUs: Number(tookUs), words: shown.join(' '), from: textIn(from) };
};

const ask = async (model: Console): Promise<Entry[]> => {
  const heard = model.survey.peek()?.nodes.filter(({ heard }) => heard) ?? [];
  const lists = await Promise.all(heard.map(async ({ number, member }) => {
    const entries = await model.watch.link(member.id).ask('SLOWLOG', 'GET', String(ENTRIES_MAX));
    return listIn(entries).map((entry) => entryOf(number, entry));
  }));
  return lists.flat().sort((one, other) => other.at.getTime() - one.at.getTime() || other.tookUs - one.tookUs).slice(0, ENTRIES_MAX);
};

export const Slow = ({ model }: { model: Console }) => {
  const [entries, setEntries] = useState<readonly Entry[]>();
  const [why, setWhy] = useState('');
  useEffect(() => {
    let timer: ReturnType<typeof setTimeout>;
    let isOver = false;
    const look = async (): Promise<void> => {
      try {
        const found = await ask(model);
        if (isOver) return;
        setEntries(found);
        setWhy('');
      } catch (error) {
        setWhy((error as Error).message);
      }
      if (!isOver) timer = setTimeout(() => void look(), LOOK_MS);
    };
    void look();
    return () => {
      isOver = true;
      clearTimeout(timer);
    };
  }, [model, model.isOpen.value]);
  return (
    <>
      <h1>Slow log</h1>
      <p class="soft">Slow commands from all nodes, newest first. Set the threshold, in microseconds, with <code>CONFIG SET slowlog-log-slower-than</code>.</p>
      {why && <p class="small wrong" role="alert">{why}</p>}
      {entries?.length === 0 && <p>The slow log is empty.</p>}
      <ol class="slow small">
        {entries?.map(({ key, node, at, tookUs, words, from }) => (
          <li key={key}>
            <b>{(tookUs / 1000).toFixed(1)} ms</b>
            <code>{words}</code>
            <span class="soft">{at.toLocaleTimeString('en-GB')}, node {node}, from {from}</span>
          </li>
        ))}
      </ol>
    </>
  );
};
