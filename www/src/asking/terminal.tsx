// A command line: what was asked and said, and a field that knows the commands.
import { useEffect, useRef, useState } from 'preact/hooks';
import type { Word } from '../source/source.js';
import type { Exchange } from './exchanges.js';
import { wordsOf } from './words.js';

/** A command as it is offered and explained. */
export interface Offer {
  name: string;
  usage: string;
  summary: string;
}

interface Props {
  exchanges: readonly Exchange[];
  placeholder: string;
  /** The command that a line is about. */
  commandOf(line: string): Offer | undefined;
  /** Commands that a line may become. */
  completionsOf(line: string): readonly Offer[];
  send(words: Word[]): void;
}

const OFFERS_MAX = 7;

export const Terminal = ({ exchanges, placeholder, commandOf, completionsOf, send }: Props) => {
  const [text, setText] = useState('');
  const [past, setPast] = useState(0);
  const [error, setError] = useState('');
  const end = useRef<HTMLLIElement>(null);
  useEffect(() => { end.current?.scrollIntoView({ block: 'nearest' }); }, [exchanges]);
  const offers = completionsOf(text);
  const command = text === '' ? undefined : commandOf(text);

  const submit = (event: Event): void => {
    event.preventDefault();
    let words: Word[];
    try {
      words = wordsOf(text);
    } catch (cause) {
      setError((cause as Error).message);
      return;
    }
    setError('');
    if (words.length === 0) return;
    setText('');
    setPast(0);
    send(words);
  };
  const press = (event: KeyboardEvent): void => {
    const asked = exchanges.map(({ asked }) => asked).reverse();
    if (event.key === 'Tab' && offers[0] && text !== '') {
      event.preventDefault();
      setText(`${offers[0].name} `);
    } else if (event.key === 'ArrowUp' || event.key === 'ArrowDown') {
      event.preventDefault();
      const next = Math.max(0, Math.min(asked.length, past + (event.key === 'ArrowUp' ? 1 : -1)));
      setPast(next);
      setText(next === 0 ? '' : asked[next - 1]!);
    }
  };
  return (
    <>
      <div class="terminal mono">
        <ol aria-live="polite">
          {exchanges.map(({ id, asked, said, isError }) => (
            <li key={id}>
              <p class="asked">{asked}</p>
              <pre class={isError ? 'bad' : ''}>{said ?? '…'}</pre>
            </li>
          ))}
          <li ref={end} />
        </ol>
        <form onSubmit={submit}>
          <input
            aria-label="Command"
            value={text}
            placeholder={placeholder}
            autocomplete="off"
            autocapitalize="off"
            spellcheck={false}
            onInput={(event) => { setText(event.currentTarget.value); }}
            onKeyDown={press}
          />
          <button type="submit" class="button small">Send</button>
        </form>
      </div>
      {error && <p class="small wrong" role="alert">{error}</p>}
      <p class="offers small soft mono">
        {command ? <span title={command.summary}>{command.usage}</span> : offers.slice(0, OFFERS_MAX).map(({ name }) => (
          <button key={name} type="button" onClick={() => { setText(`${name} `); }}>{name}</button>
        ))}
      </p>
    </>
  );
};
