// The visitor's own keys, and the ways in and out.
import { useEffect, useRef } from 'preact/hooks';
import { bytesOf, head, quoted, typed, wordOf } from '../asking/words.js';
import type { Word } from '../source/source.js';
import type { Model } from '../state/model.js';

const SHOWN_MOST = 8;
const MAX_PREVIEW_BYTES = 512;

const preview = (word: Word): string => {
  const bytes = bytesOf(word);
  const start = wordOf(head(bytes, MAX_PREVIEW_BYTES));
  const isText = typeof start === 'string' && /^\P{Cc}+$/u.test(start);
  return (isText ? start : quoted(bytesOf(start))) + (bytes.length > MAX_PREVIEW_BYTES ? '…' : '');
};

export const KeptKeys = ({ model }: { model: Model }) => {
  const { kept } = model.session;
  const file = useRef<HTMLInputElement>(null);
  const entries = kept.entries.value;
  /** Does something with them; what goes wrong is said. */
  const attempt = (work: () => Promise<void>): void => {
    work().catch((error: unknown) => { model.notice.value = (error as Error).message; });
  };
  useEffect(() => { attempt(() => kept.load()); }, [kept]);
  const save = async (): Promise<void> => {
    const link = document.createElement('a');
    link.href = URL.createObjectURL(await kept.export());
    link.download = 'trilith.rdb';
    link.click();
    URL.revokeObjectURL(link.href);
  };
  const load = async (): Promise<void> => {
    const chosen = file.current!.files?.[0];
    if (!chosen) return;
    await kept.import(chosen);
    await model.session.restore();
  };
  return (
    <section class="kept">
      <h2>Saved in this browser</h2>
      {entries.length === 0 ? <p class="small soft">No keys yet.</p> : (
        <ul class="mono small">
          {entries.slice(0, SHOWN_MOST).map(([key, value]) => <li key={typed(key)}><b>{preview(key)}</b> <span>{preview(value)}</span></li>)}
          {entries.length > SHOWN_MOST && <li class="soft">and {entries.length - SHOWN_MOST} more</li>}
        </ul>
      )}
      <div class="do">
        <button type="button" class="button small" disabled={entries.length === 0} onClick={() => { attempt(save); }}>Export</button>
        <button type="button" class="button small" onClick={() => { file.current!.click(); }}>Import</button>
        <button type="button" class="button small" disabled={entries.length === 0} onClick={() => { attempt(() => kept.clear()); }}>Clear saved keys</button>
        <input ref={file} type="file" accept=".rdb" hidden aria-label="RDB file to import" onChange={() => { attempt(load); }} />
      </div>
    </section>
  );
};
