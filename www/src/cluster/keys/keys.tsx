// The key browser: filters, the list of keys, and the selected key beside it.
import { useEffect } from 'preact/hooks';
import { Choice } from '../../parts/choice.js';
import { Dialog } from '../../parts/dialog.js';
import { counted } from '../../parts/units.js';
import { TYPE_NAMES } from '../../source/cluster/keys/collections.js';
import { prefixOf } from '../../source/cluster/keys/pattern.js';
import { databasesOf } from '../../source/cluster/survey.js';
import type { Console } from '../model.js';
import { confirmBulkDelete } from './bulk-delete.js';
import { Button, IconButton, Search } from './controls.js';
import { Detail } from './detail.js';
import { createKey } from './edits.js';
import { useListing } from './listing.js';
import type { Browser } from './model.js';
import { Largest, Matches } from './results.js';
import { Tree } from './tree.js';

const DATABASES = 16;
const LAYOUTS = [['tree', 'Tree'], ['list', 'List'], ['largest', 'Largest']] as const;

const Toolbar = ({ browser }: { browser: Browser }) => {
  const used = new Set(browser.cluster.survey.value?.nodes.flatMap((node) => [...databasesOf(node).keys()]));
  return (
    <header class="toolbar filters">
      <select class="field" aria-label="Database" value={browser.keyspace.value.database} onChange={(event) => { browser.open(Number(event.currentTarget.value)); }}>
        {Array.from({ length: DATABASES }, (_, number) => <option key={number} value={number}>db{number}{!used.has(number) && ' (empty)'}</option>)}
      </select>
      <select class="field" aria-label="Key type" value={browser.type.value} onChange={(event) => { browser.type.value = event.currentTarget.value; }}>
        <option value="">All types</option>
        {TYPE_NAMES.map((type) => <option key={type}>{type}</option>)}
      </select>
      <Search label="Key prefix or pattern, such as user:*:cart" initial={browser.search.value} onSearch={(text) => { browser.search.value = text; }} />
      {browser.canWrite.value && (
        <>
          <Button onClick={() => { createKey(browser); }}>New key</Button>
          <Button look="danger" onClick={() => { confirmBulkDelete(browser, browser.filter.value); }}>Bulk delete</Button>
        </>
      )}
      {browser.canWrite.value === false && <span class="small soft">Read-only user</span>}
    </header>
  );
};

const Results = ({ browser }: { browser: Browser }) => {
  const { pattern, type } = browser.filter.value;
  const prefix = prefixOf(pattern);
  const scanId = `${browser.scanVersion.value} ${type} ${pattern}`;
  if (browser.layout.value === 'largest') return <Largest key={scanId} browser={browser} />;
  if (prefix === undefined || type !== '') return <Matches key={scanId} browser={browser} />;
  return <Tree key={prefix} browser={browser} source={browser.keyspace.value} prefix={prefix} />;
};

const KeyList = ({ browser }: { browser: Browser }) => {
  const { data: size = 0, isComplete } = useListing(browser.keyspace.value, (shards) => shards.size(), [browser.version.value, browser.topology.value]);
  return (
    <section class="pane key-list" aria-label="Keys">
      <div class="toolbar">
        <Choice name="Layout" options={LAYOUTS} value={browser.layout.value} onChange={(layout) => { browser.layout.value = layout; }} />
        <span class="small soft total" title="Keys in this database">{isComplete && counted(size, 'key')}</span>
        <IconButton icon="refresh" label="Refresh keys" onClick={() => { browser.rescan(); }} />
      </div>
      <Results browser={browser} />
    </section>
  );
};

/** A click on the backdrop, or a text selection that ends there, must not discard an edit or stop a deletion. */
const guardDialog = (event: Event): void => {
  if (event.target instanceof HTMLDialogElement && event.target.querySelector('.actions')) event.stopPropagation();
};

export const Keys = ({ model: { browser, isOpen, watch } }: { model: Console }) => {
  const selected = browser.selected.value;
  const dialog = browser.dialog.value;
  useEffect(() => () => { browser.closeDialog(); }, [browser]);
  const isConnected = watch.own.state.value.is === 'open';
  useEffect(() => { if (isConnected) void browser.checkPermissions(); }, [browser.keyspace.value, isConnected]);
  // Requests have failed while the node was down.
  useEffect(() => (isConnected ? undefined : () => { browser.reload(); }), [isConnected]);
  if (!isOpen.value) return <p class="soft">Loading cluster status…</p>;
  return (
    <div class={selected === undefined ? 'key-browser' : 'key-browser has-selection'} onClickCapture={guardDialog}>
      <h1 class="hidden">Keys</h1>
      <Toolbar browser={browser} />
      <KeyList key={browser.keyspace.value} browser={browser} />
      {selected === undefined ? <p class="pane no-selection soft">Select a key to see its value.</p> : <Detail key={selected} browser={browser} name={selected} />}
      <Dialog isOpen={browser.isDialogOpen} title={dialog?.title ?? ''}>{dialog?.body}</Dialog>
    </div>
  );
};
