// The keys of the whole cluster in their order, and what one of them holds.
import { useEffect, useState } from 'preact/hooks';
import { quoted } from '../asking/words.js';
import { Elements, textOfSummary } from '../parts/contents.js';
import { listKeys, type Key } from '../source/cluster/keys.js';
import { readContents, type Contents } from '../source/contents.js';
import type { Console } from './model.js';

const PAGE = 25;
const TYPING_MS = 200;

const encoder = new TextEncoder();
const nameOf = ({ name }: Key): string => quoted(name).slice(1, -1);

const lifeOf = ({ ttlMs }: Key): string => {
  if (ttlMs < 0) return 'no TTL';
  const seconds = Math.ceil(ttlMs / 1000);
  return seconds < 120 ? `TTL ${seconds} s` : seconds < 7200 ? `TTL ${Math.round(seconds / 60)} min` : `TTL ${Math.round(seconds / 3600)} h`;
};

/** Keys from behind one on, asked for when what is looked for has changed. */
const useKeys = (model: Console, prefix: string, after: Uint8Array | undefined) => {
  const [keys, setKeys] = useState<readonly Key[]>();
  const [why, setWhy] = useState('');
  const isOpen = model.isOpen.value;
  useEffect(() => {
    let isOver = false;
    const look = async (): Promise<void> => {
      const nodes = (model.survey.peek()?.nodes ?? []).filter(({ heard }) => heard).map(({ member }) => model.watch.link(member.id));
      try {
        const found = await listKeys(nodes, encoder.encode(prefix), after, PAGE);
        if (isOver) return;
        setKeys(found);
        setWhy('');
      } catch (error) {
        if (!isOver) setWhy((error as Error).message);
      }
    };
    const timer = setTimeout(() => void look(), TYPING_MS);
    return () => {
      isOver = true;
      clearTimeout(timer);
    };
  }, [model, prefix, after, isOpen]);
  return { keys, why };
};

const Value = ({ model, shown }: { model: Console; shown: Key }) => {
  /** The contents, or a text in their place. */
  const [value, setValue] = useState<Contents | string>('…');
  useEffect(() => {
    let isOver = false;
    readContents((command, ...rest) => model.watch.own.ask(command, shown.name, ...rest)).then(
      (contents) => { if (!isOver) setValue(contents); },
      (error: unknown) => { if (!isOver) setValue((error as Error).message); },
    );
    return () => { isOver = true; };
  }, [model, shown]);
  return (
    <section class="decoded small" aria-label="Value">
      <h3 class="mono">{nameOf(shown)}</h3>
      <p class="soft">{textOfSummary(typeof value === 'string' ? shown : value)}, {lifeOf(shown)}</p>
      {typeof value === 'string' ? <pre>{value}</pre> : <Elements contents={value} />}
    </section>
  );
};

export const Keys = ({ model }: { model: Console }) => {
  const [prefix, setPrefix] = useState('');
  /** The last key of each page before this one. */
  const [before, setBefore] = useState<readonly Uint8Array[]>([]);
  const [chosen, setChosen] = useState<Key>();
  const { keys, why } = useKeys(model, prefix, before.at(-1));
  const last = keys?.at(-1);
  return (
    <>
      <h2>Keys</h2>
      <label class="prefix">
        <span class="small soft">Filter by prefix (database 0)</span>
        <input class="field mono" placeholder="user:" autocapitalize="off" spellcheck={false} value={prefix} onInput={(event) => {
          setPrefix(event.currentTarget.value);
          setBefore([]);
        }} />
      </label>
      {why && <p class="small wrong" role="alert">{why}</p>}
      {keys?.length === 0 && <p class="soft">{before.length > 0 ? 'No more keys.' : 'No keys found.'}</p>}
      <ol class="found small">
        {keys?.map((key) => (
          <li key={nameOf(key)}>
            <button type="button" aria-pressed={chosen === key} onClick={() => { setChosen(key); }}>
              <code>{nameOf(key)}</code>
              <span class="soft">{textOfSummary(key)}, {lifeOf(key)}</span>
            </button>
          </li>
        ))}
      </ol>
      <div class="do">
        <button type="button" class="button small" disabled={before.length === 0} onClick={() => { setBefore(before.slice(0, -1)); }}>Previous</button>
        <button type="button" class="button small" disabled={!last || keys!.length < PAGE} onClick={() => { setBefore([...before, last!.name]); }}>Next</button>
      </div>
      {chosen && <Value key={nameOf(chosen)} model={model} shown={chosen} />}
    </>
  );
};
