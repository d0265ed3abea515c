// Small controls that the key browser's panes share.
import type { ComponentChildren } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { count } from '../../parts/units.js';
import type { Page } from '../../source/cluster/keys/collections.js';
import { useQuery } from '../query.js';

export const Button = ({ children, look = '', ...rest }: { children: ComponentChildren; look?: string; disabled?: boolean; onClick?: () => void }) => (
  <button type="button" class={`button small ${look}`} {...rest}>{children}</button>
);

const ICONS = {
  edit: 'M2.5 13.5l.7-3.2 7.6-7.6 2.5 2.5-7.6 7.6zM9.3 4.2l2.5 2.5',
  delete: 'M2.5 4.5h11M6 4.5v-2h4v2M4 4.5l.6 9h6.8l.6-9',
  refresh: 'M13.3 9.5a5.5 5.5 0 1 1-.6-4.3M13.2 2v3.5H9.7',
};

export const IconButton = ({ icon, label, ...rest }: { icon: keyof typeof ICONS; label: string; disabled?: boolean; onClick(): void }) => (
  <button type="button" class="icon-button" aria-label={label} title={label} {...rest}>
    <svg viewBox="0 0 16 16" aria-hidden="true"><path d={ICONS[icon]} /></svg>
  </button>
);

/** Searches on Enter, or when the field loses the focus or is cleared. */
export const Search = ({ label, initial = '', onSearch }: { label: string; initial?: string; onSearch(text: string): void }) => {
  const [text, setText] = useState(initial);
  return (
    <input
      type="search" class="field" aria-label={label} placeholder={label} autocapitalize="off" spellcheck={false} value={text}
      onInput={({ currentTarget: { value } }) => {
        setText(value);
        if (value === '') onSearch(value);
      }}
      onChange={(event) => { onSearch(event.currentTarget.value); }}
    />
  );
};

export const Table = ({ label, columns, children }: { label: string; columns: readonly (string | false | undefined)[]; children: ComponentChildren }) => (
  <div class="data-table" role="group" aria-label={label} tabIndex={0}>
    <table>
      <thead><tr>{columns.map((name) => name && <th key={name} scope="col" data-column={name}><span>{name}</span></th>)}</tr></thead>
      <tbody>{children}</tbody>
    </table>
  </div>
);

export const Pager = ({ previous, next, children }: { previous?: () => void; next?: () => void; children: ComponentChildren }) =>
  previous || next ? (
    <div class="toolbar pager">
      <span class="small soft">{children}</span>
      <Button disabled={!previous} onClick={previous}>Previous</Button>
      <Button disabled={!next} onClick={next}>Next</Button>
    </div>
  ) : null;

/** Pages count from 1. */
export const NumberedPager = ({ page, pages, onChange }: { page: number; pages: number; onChange(page: number): void }) => {
  const jump = (event: Event): void => {
    // Enter must not submit an enclosing form.
    event.preventDefault();
    const input = event.currentTarget as HTMLInputElement;
    input.valueAsNumber = Math.max(1, Math.min(pages, Math.floor(Number(input.value))));
    onChange(input.valueAsNumber);
  };
  // Not a controlled input: a render would overwrite the number that is being typed.
  const field = useRef<HTMLInputElement>(null);
  useLayoutEffect(() => { if (field.current) field.current.valueAsNumber = page; }, [page, pages]);
  return (
    <Pager previous={page > 1 ? () => { onChange(page - 1); } : undefined} next={page < pages ? () => { onChange(page + 1); } : undefined}>
      Page <input ref={field} class="field" type="number" aria-label="Page" min={1} max={pages} onChange={jump} onKeyDown={(event) => { if (event.key === 'Enter') jump(event); }} /> of {count(pages)}
    </Pager>
  );
};

/** Loads one page at a time, by cursor, and again whenever `version` changes. */
export const usePages = <T,>(load: (cursor: string | undefined, signal: AbortSignal) => Promise<Page<T>>, version: number) => {
  const [requested, setRequested] = useState<readonly string[]>([]);
  const { data, error } = useQuery(async (signal) => ({ ...await load(requested.at(-1), signal), cursors: requested }), [requested, version]);
  const { rows, next, cursors = requested } = data ?? {};
  const pager = (
    <Pager
      previous={cursors.length > 0 ? () => { setRequested(cursors.slice(0, -1)); } : undefined}
      next={next === undefined ? undefined : () => { setRequested([...cursors, next]); }}
    >
      Page {cursors.length + 1}
    </Pager>
  );
  return { rows, error, pager, page: cursors.length };
};
