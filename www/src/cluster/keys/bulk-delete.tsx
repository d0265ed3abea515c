// Deletes all keys that match a filter, after a preview and a typed confirmation.
import { useState } from 'preact/hooks';
import { fromBinary } from '../../asking/words.js';
import { count, counted } from '../../parts/units.js';
import type { Filter } from '../../source/cluster/keys/keyspace.js';
import { countMatches, deleteMatches, type Progress } from '../../source/cluster/keys/scans.js';
import { Failure } from '../query.js';
import { Button } from './controls.js';
import { useListing } from './listing.js';
import type { Browser } from './model.js';
import { escapeBytes, previewName } from './text.js';

interface Props {
  browser: Browser;
  filter: Filter;
}

const Preview = ({ browser, filter, onConfirm }: Props & { onConfirm(): void }) => {
  const [typed, setTyped] = useState('');
  const { data, error, isLoading, warning } = useListing<Progress<typeof countMatches>>(browser.keyspace.value, (shards, signal, report) => countMatches(shards, filter, signal, report), []);
  const { keys = 0, sample = [] } = data ?? {};
  return (
    <form class="edit-form" onSubmit={(event) => { event.preventDefault(); onConfirm(); }}>
      <Failure action="count the keys" error={error} />
      {!error && <p role="status" aria-busy={isLoading}><b>Found {counted(keys, 'key')}{isLoading ? ' so far…' : '.'}</b></p>}
      {warning}
      <ul class="small soft">
        {sample.map((name) => <li key={name}><code>{previewName(name)}</code></li>)}
        {keys > sample.length && <li>and {count(keys - sample.length)} more</li>}
      </ul>
      <label>
        <span class="small soft">Type “delete” to confirm</span>
        <input class="field" autofocus autocomplete="off" autocapitalize="off" value={typed} onInput={(event) => { setTyped(event.currentTarget.value); }} />
      </label>
      <div class="toolbar actions">
        <Button onClick={() => { browser.closeDialog(); }}>Cancel</Button>
        <button type="submit" class="button small solid danger" disabled={typed !== 'delete' || keys === 0}>Delete keys</button>
      </div>
    </form>
  );
};

const Deletion = ({ browser, filter }: Props) => {
  const [deleted, setDeleted] = useState(0);
  const add = (batch: number): void => { setDeleted((before) => before + batch); };
  const { error, isLoading, isComplete, warning, stop } =
    useListing(browser.keyspace.value, (shards, signal) => deleteMatches(shards, filter, signal, add).finally(() => { browser.rescan(); }), []);
  return (
    <>
      <p role="status" aria-busy={isLoading}><b>Deleted {counted(deleted, 'key')}{isLoading ? ' so far…' : isComplete ? '.' : ', then stopped.'}</b></p>
      <Failure action="delete the keys" error={error} />
      {warning}
      <div class="toolbar actions">
        <Button onClick={isLoading ? stop : () => { browser.closeDialog(); }}>{isLoading ? 'Stop' : 'Done'}</Button>
      </div>
    </>
  );
};

const BulkDelete = (props: Props) => {
  const [isConfirmed, setConfirmed] = useState(false);
  const { pattern, type } = props.filter;
  // As it is typed: a pattern's backslashes are already escapes.
  const shown = escapeBytes(fromBinary(pattern)).replace(/\\\\(\\\\|\\)?/g, (_, next?: string) => next ?? '\\');
  return (
    <>
      <p>
        This deletes every {type} key in <b>database {props.browser.keyspace.value.database}</b>
        {pattern !== '*' && <> that matches <code>{shown}</code></>}. It cannot be undone.
      </p>
      {isConfirmed ? <Deletion {...props} /> : <Preview {...props} onConfirm={() => { setConfirmed(true); }} />}
    </>
  );
};

export const confirmBulkDelete = (browser: Browser, filter: Filter): void => {
  browser.showDialog('Bulk delete', <BulkDelete browser={browser} filter={filter} />);
};
