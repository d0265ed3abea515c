// The form of every edit. Its inputs are byte strings, entered as text or with escapes.
import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import { Failure } from '../query.js';
import { Button, NumberedPager } from './controls.js';
import { bytesOfDraft, draftOf, pagedDraft, textOfPage, type Draft } from './draft.js';
import type { Browser } from './model.js';

export interface Input {
  label: string;
  kind: 'number' | 'line' | 'text';
  initial?: Uint8Array;
}

interface Props {
  browser: Browser;
  verb: 'Save' | 'Add' | 'Delete';
  inputs?: readonly Input[];
  children?: ComponentChildren;
  submit(values: Uint8Array[]): Promise<unknown>;
}

const Field = ({ input, draft, isFirst, onChange }: { input: Input; draft: Draft; isFirst: boolean; onChange(draft: Draft): void }) => {
  const [error, setError] = useState<Error>();
  const [page, setPage] = useState(1);
  const toggle = (): void => {
    try {
      const bytes = bytesOfDraft(draft);
      const next = draft.isEscaped ? draftOf(bytes, input.kind === 'text') : pagedDraft(bytes, true);
      if (next.isEscaped === draft.isEscaped) throw new Error('it contains bytes that need escapes');
      setError(undefined);
      setPage(1);
      onChange(next);
    } catch (cause) {
      setError(cause as Error);
    }
  };
  const shared = {
    class: 'field mono', value: textOfPage(draft, page - 1), autofocus: isFirst, spellcheck: false, autocapitalize: 'off' as const,
    onInput: (event: Event) => { onChange({ ...draft, pages: draft.pages.with(page - 1, (event.currentTarget as HTMLInputElement).value) }); },
  };
  return (
    <div class="bytes-field">
      <label>
        <span class="small soft">{input.label}</span>
        {input.kind === 'text' ? <textarea key={page} rows={8} {...shared} /> : <input autocomplete="off" {...shared} />}
      </label>
      {input.kind !== 'number' && (
        <label class="small soft escapes"><input type="checkbox" checked={draft.isEscaped} onChange={toggle} /> Escapes (\xff, \n)</label>
      )}
      <NumberedPager page={page} pages={draft.pages.length} onChange={setPage} />
      {draft.pages.length > 1 && (
        <div class="toolbar pager">
          <span class="small soft">All pages are saved as one value.</span>
          <Button onClick={() => { setPage(1); onChange({ ...draft, pages: [''] }); }}>Clear all pages</Button>
        </div>
      )}
      <Failure action="edit this as plain text" error={error} />
    </div>
  );
};

export const Form = ({ browser, verb, inputs = [], children, submit }: Props) => {
  const [drafts, setDrafts] = useState<Partial<Record<string, Draft>>>({});
  const [error, setError] = useState<Error>();
  const [isBusy, setBusy] = useState(false);
  const current = inputs.map((input) => drafts[input.label] ?? draftOf(input.initial ?? new Uint8Array(), input.kind === 'text'));
  const run = async (): Promise<void> => {
    const dialog = browser.dialog.peek();
    setBusy(true);
    setError(undefined);
    try {
      await submit(current.map(bytesOfDraft));
      if (browser.dialog.peek() === dialog) browser.closeDialog();
      browser.reload();
    } catch (cause) {
      setError(cause as Error);
    }
    setBusy(false);
  };
  return (
    <form class="edit-form" onSubmit={(event) => { event.preventDefault(); if (!isBusy) void run(); }}>
      {children}
      {inputs.map((input, index) => (
        <Field key={input.label} input={input} draft={current[index]!} isFirst={index === 0} onChange={(draft) => { setDrafts({ ...drafts, [input.label]: draft }); }} />
      ))}
      <Failure action={verb.toLowerCase()} error={error} />
      <div class="toolbar actions">
        <Button onClick={() => { browser.closeDialog(); }}>Cancel</Button>
        <button type="submit" class={`button small solid ${verb === 'Delete' ? 'danger' : ''}`} aria-disabled={isBusy}>{verb}</button>
      </div>
    </form>
  );
};
