// A command line with history, help and completion, for the demo and the console.
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks';
import type { Word } from '../source/source.js';
import type { Exchange } from './exchanges.js';
import { completeWord, helpOn, lastWord, type Offer } from './help.js';
import { readable, wordsOf } from './words.js';

interface Props {
  exchanges: readonly Exchange[];
  placeholder: string;
  prompt?: string;
  /** The command that a line begins with. */
  commandOf(line: string): Offer | undefined;
  /** The commands whose name begins with a prefix; all of them for an empty one. */
  completionsOf(prefix: string): readonly Offer[];
  send(words: Word[]): void;
  /** Cancels the commands that have no reply yet. */
  cancel?(): void;
}

const MAX_OFFERS = 7;
const MAX_HELP_ENTRIES = 20;
/** Help entries get fractional IDs, which sort them between the commands. */
const HELP_ID_STEP = 2 ** -20;

/** Keeps a list that is scrolled to its end there when it is resized, as by a phone's rotation or keyboard. */
const stayAtEnd = (list: HTMLElement): (() => void) => {
  const size = (): string => `${list.clientWidth} ${list.clientHeight}`;
  let observedSize = size();
  let isAtEnd = true;
  list.onscroll = () => {
    // A resize can scroll the list too, before the observer is called.
    if (size() === observedSize) isAtEnd = list.scrollHeight - list.scrollTop - list.clientHeight < 2;
  };
  const observer = new ResizeObserver(() => {
    observedSize = size();
    if (isAtEnd) list.scrollTop = list.scrollHeight;
  });
  observer.observe(list);
  return () => { observer.disconnect(); };
};

const Output = ({ entries }: { entries: readonly Exchange[] }) => {
  const list = useRef<HTMLOListElement>(null);
  const last = entries.at(-1);
  // At once: a scroll event in between would find the list no longer at its end, and take that for the user's doing.
  useLayoutEffect(() => { list.current!.scrollTop = list.current!.scrollHeight; }, [last]);
  useEffect(() => stayAtEnd(list.current!), []);
  return (
    <ol ref={list} aria-label="Output" aria-live="polite" tabIndex={0}>
      {entries.map(({ id, prompt, asked, said, isError }) => (
        <li key={id}>
          <p class="asked" data-prompt={prompt}>{asked}</p>
          <pre class={isError ? 'bad' : ''}>{said ?? '…'}</pre>
        </li>
      ))}
    </ol>
  );
};

/** Answers `help` and `clear`, and sends all other commands. */
const useTranscript = ({ exchanges, prompt, completionsOf, send }: Props) => {
  const [helps, setHelps] = useState<readonly Exchange[]>([]);
  const [clearedId, setClearedId] = useState(0);
  const all = [...exchanges, ...helps].sort((one, other) => one.id - other.id);
  const lastId = all.at(-1)?.id ?? 0;
  const run = (line: string): void => {
    const words = wordsOf(line);
    const [verb, ...rest] = words.map(readable);
    if (verb === undefined) return;
    if (/^clear$/i.test(verb)) return setClearedId(lastId);
    if (!/^(help|\?)$/i.test(verb)) return send(words);
    const help = helpOn(completionsOf(''), rest.join(' '));
    const said = help ?? `No help for "${rest.join(' ')}". Enter help to list the command groups.`;
    setHelps([...helps.slice(1 - MAX_HELP_ENTRIES), { id: lastId + HELP_ID_STEP, prompt, asked: line, said, isError: !help }]);
  };
  // A reply that is still to come must not be hidden.
  const firstPendingId = all.find(({ said }) => said === undefined)?.id ?? Infinity;
  if (clearedId >= firstPendingId) setClearedId(firstPendingId - HELP_ID_STEP);
  return { entries: all.filter(({ id }) => id > clearedId), history: all.map(({ asked }) => asked).reverse(), run };
};

export const Terminal = (props: Props) => {
  const { entries, history, run } = useTranscript(props);
  const [text, setText] = useState('');
  const [past, setPast] = useState(0);
  const [error, setError] = useState('');
  const input = useRef<HTMLInputElement>(null);
  const offers = completeWord(props.completionsOf(''), text).slice(0, MAX_OFFERS);
  const command = props.commandOf(text);
  const cancel = entries.some(({ said }) => said === undefined) ? props.cancel : undefined;

  const complete = (word: string): void => {
    setText(`${text.slice(0, text.length - lastWord(text).length)}${word} `);
    input.current!.focus();
  };
  const submit = (event: Event): void => {
    event.preventDefault();
    try {
      run(text);
    } catch (cause) {
      return setError((cause as Error).message);
    }
    setError('');
    setText('');
    setPast(0);
  };
  const press = (event: KeyboardEvent): void => {
    const isInterrupt = event.ctrlKey && event.key === 'c' && input.current!.selectionStart === input.current!.selectionEnd;
    if (cancel && (isInterrupt || event.key === 'Escape')) {
      cancel();
    } else if (event.key === 'Tab' && !event.shiftKey && offers[0] && lastWord(text) !== '') {
      complete(offers[0]);
    } else if (event.key === 'ArrowUp' || event.key === 'ArrowDown') {
      const next = Math.max(0, Math.min(history.length, past + (event.key === 'ArrowUp' ? 1 : -1)));
      setPast(next);
      setText(history[next - 1] ?? '');
    } else {
      return;
    }
    event.preventDefault();
  };
  return (
    <>
      <div class="terminal mono">
        <Output entries={entries} />
        <form onSubmit={submit}>
          {props.prompt && <span class="prompt">{props.prompt}</span>}
          <input
            ref={input} aria-label="Command" value={text} placeholder={props.placeholder} autocomplete="off" autocapitalize="off" spellcheck={false}
            onInput={(event) => { setText(event.currentTarget.value); }} onKeyDown={press}
          />
          {cancel && <button type="button" class="button small" title="Ctrl+C or Esc" onClick={() => { cancel(); input.current!.focus(); }}>Cancel</button>}
          <button type="submit" class="button small">Send</button>
        </form>
      </div>
      {error && <p class="small wrong" role="alert">{error}</p>}
      <p class="offers small soft mono">
        {offers.map((word) => <button key={word} type="button" onClick={() => { complete(word); }}>{word}</button>)}
        {command && <span style={{ flexBasis: '100%' }} title={command.summary}>{command.usage}</span>}
      </p>
    </>
  );
};
