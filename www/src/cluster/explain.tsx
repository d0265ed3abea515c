// EXPLAIN, step by step: which layers a command asks for its key, and where on the ring that is.
import { useState } from 'preact/hooks';
import { wordsOf } from '../asking/words.js';
import { count, counted } from '../parts/units.js';
import { explainedIn, textOfStep, textOfValue, type Explained, type Step } from '../source/explained.js';
import type { Console } from './model.js';
import { NodeSelect } from './node-select.js';

const LAYERS: Record<Step['layer'], string> = { 'hash-table': 'Memory', memtable: 'Memtable', table: 'SSTable', filter: '', block: '' };

/** A row: what it is about, nothing if that is what the row above is about; and a sentence. */
type Row = readonly [name: string, says: string];

/** Who leads the range and who follows, with the names that `nameOf` gives to nodes. */
const leaderOf = ({ leader, replica }: Explained, nameOf: (id: string) => string): string => {
  const leads = leader === null ? 'none' : nameOf(leader);
  if (!replica) return `${leads}; the queried node has no replica and forwards the command`;
  const others = replica.nodes.filter(({ role }) => role !== 'leader');
  const list = others.map(({ id, role }) => (role === 'learner' ? `${nameOf(id)} (learner)` : nameOf(id))).join(', ');
  return `${leads}, term ${replica.term}${list && `; other replicas: ${list}`}`;
};

const quorumOf = ({ replica, index, behindMs, value }: Explained): string | undefined => {
  if (!replica) return undefined;
  const { n, w, r } = replica;
  if (index === null) return value ? `a write is acknowledged once stored on ${w} of ${counted(n, 'replica')}` : 'this node cannot serve the read and forwards it to another replica';
  const behind = behindMs === null ? '' : `, ${behindMs} ms behind the leader`;
  return `read on this node at log index ${count(index)} or later${behind} (N=${n}, R=${r})`;
};

const rowsOf = (explained: Explained, nameOf: (id: string) => string): Row[] => {
  const { key, slot, range, steps, value } = explained;
  const quorum = quorumOf(explained);
  return [
    ['Range', `${key} hashes to slot ${count(slot)}, range ${range}`],
    ['Leader', leaderOf(explained, nameOf)],
    ...(quorum === undefined ? [] : [['Quorum', quorum] as const]),
    ...steps.map((step) => [LAYERS[step.layer], textOfStep(step)] as const),
    ...(value ? [['Result', textOfValue(value)] as const] : []),
  ];
};

export const Explain = ({ model }: { model: Console }) => {
  const [text, setText] = useState('GET user:001');
  const [keys, setKeys] = useState<readonly Explained[]>([]);
  const [why, setWhy] = useState('');

  const nameOf = (id: string): string => {
    const node = model.survey.peek()?.nodes.find(({ member }) => member.id === id);
    return node ? `node ${node.number}` : id;
  };

  const submit = async (event: Event): Promise<void> => {
    event.preventDefault();
    try {
      const keys = explainedIn(await model.line.ask(['EXPLAIN', 'FIELDS', ...wordsOf(text)], model.path()));
      setKeys(keys);
      setWhy(keys.length > 0 ? '' : 'This command has no keys.');
    } catch (error) {
      setKeys([]);
      setWhy((error as Error).message);
    }
  };
  return (
    <>
      <header class="toolbar"><h1>Explain</h1><NodeSelect model={model} /></header>
      <p class="soft">Shows the range and replicas of each key in a command, and the storage layers that a lookup searches. Writes are not executed.</p>
      <form class="asked-for" onSubmit={(event) => { void submit(event); }}>
        <input class="field mono" aria-label="Command" required autocapitalize="off" spellcheck={false} value={text} onInput={(event) => { setText(event.currentTarget.value); }} />
        <button type="submit" class="button">Explain</button>
      </form>
      {why && <p class="small wrong" role="alert">{why}</p>}
      <ol class="way" aria-live="polite">
        {keys.flatMap((key) => rowsOf(key, nameOf)).map(([name, says], place) => (
          <li key={place} class={name ? 'done' : 'done within'}>
            <b>{name}</b>
            <span>{says}</span>
          </li>
        ))}
      </ol>
    </>
  );
};
