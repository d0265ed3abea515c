// A text to be taken along, with a button that does so.
import { useState } from 'preact/hooks';

const SAID_MS = 1600;

/** Keeps a line break out of a flag such as `--mode`. */
const wholeWords = (text: string) => text.split(/( )/).map((part, index) => (part.startsWith('-') ? <span key={index} class="whole">{part}</span> : part));

export const Copied = ({ name, text, isWrapped = false }: { name: string; text: string; isWrapped?: boolean }) => {
  const [isCopied, setCopied] = useState(false);
  const copy = async (): Promise<void> => {
    await navigator.clipboard.writeText(text);
    setCopied(true);
    setTimeout(() => { setCopied(false); }, SAID_MS);
  };
  return (
    <div class="copied">
      {isWrapped ? <code class="snippet">{wholeWords(text)}</code> : (
        <input class="field mono" readOnly aria-label={name} value={text} onFocus={(event) => { event.currentTarget.select(); }} />
      )}
      <button type="button" class="button" title={name} onClick={() => { void copy(); }}>{isCopied ? 'Copied' : 'Copy'}</button>
    </div>
  );
};
