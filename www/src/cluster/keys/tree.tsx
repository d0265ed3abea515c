// Keys as a tree by `:`, or as a flat list. Folders and further pages load on demand.
import { useState } from 'preact/hooks';
import { count } from '../../parts/units.js';
import { Key } from '../../source/cluster/keys/key.js';
import type { Name } from '../../source/cluster/keys/keyspace.js';
import { listPage, MAX_COUNTED } from '../../source/cluster/keys/listing.js';
import { prefixPattern } from '../../source/cluster/keys/pattern.js';
import { textIn } from '../../source/cluster/resp.js';
import { Failure, useQuery } from '../query.js';
import { confirmBulkDelete } from './bulk-delete.js';
import { IconButton } from './controls.js';
import { useListing, type KeySource } from './listing.js';
import type { Browser } from './model.js';
import { duration, previewName } from './text.js';

interface Level {
  browser: Browser;
  source: KeySource;
  prefix: Name;
  /** The length of the enclosing folder's name, which its rows omit. */
  omit?: number;
}

export const KeyRow = ({ browser, name, omit = 0, note }: { browser: Browser; name: Name; omit?: number; note?: string }) => {
  const { data } = useQuery(() => {
    const key = new Key(browser.keyspace.value, name);
    return Promise.all([key.ask('TYPE').then(textIn), key.ask('PTTL').then(Number)]);
  }, [browser.version.value]);
  // If these fail, selecting the key shows the error.
  const [type = '', ttlMs = -1] = data ?? [];
  if (type === 'none') return null;
  return (
    <li>
      <button type="button" class="entry" title={previewName(name)} aria-current={browser.selected.value === name} onClick={() => { browser.selected.value = name; }}>
        <code>{previewName(name.slice(omit))}</code>
        <span class="soft">{note ?? (ttlMs >= 0 && `TTL ${duration(ttlMs)}`)}</span>
        <span class="badge" data-type={type}>{type}</span>
      </button>
    </li>
  );
};

const Folder = ({ browser, source, prefix, omit, keys }: Level & { keys: number }) => {
  const isExpanded = browser.expanded.value.includes(prefix);
  // Among search results, a folder shows only some of its keys.
  const isWhole = source === browser.keyspace.value;
  return (
    <li>
      <div class="folder">
        <button type="button" class="entry" aria-expanded={isExpanded} onClick={() => { browser.toggle(prefix); }}>
          <code>{previewName(prefix.slice(omit))}</code>
          <span class="soft">{keys > MAX_COUNTED ? `${MAX_COUNTED}+` : count(keys)}</span>
        </button>
        {isWhole && browser.canWrite.value && <IconButton icon="delete" label={`Delete folder ${previewName(prefix)}`} onClick={() => { confirmBulkDelete(browser, { pattern: prefixPattern(prefix), type: '' }); }} />}
      </div>
      {isExpanded && <ul><Entries browser={browser} source={source} prefix={prefix} omit={prefix.length} start={prefix} /></ul>}
    </li>
  );
};

const Entries = ({ start, ...level }: Level & { start: Name }) => {
  const { browser, source, prefix, omit } = level;
  const [showsMore, setShowsMore] = useState(false);
  const { data, error, warning } = useListing(source, (keys) => listPage(keys, prefix, start, browser.layout.value === 'tree'), [source, start, browser.version.value, browser.topology.value]);
  if (!data) return <li class="note soft">{error ? <Failure action="list keys" error={error} /> : warning || 'Loading…'}</li>;
  return (
    <>
      {warning && <li class="note incomplete">{warning}</li>}
      {!warning && data.entries.length === 0 && start === prefix && <li class="note soft">No keys found.</li>}
      {data.entries.map(({ name, keys }) =>
        keys ? <Folder key={name} {...level} prefix={name} keys={keys} /> : <KeyRow key={name} browser={browser} name={name} omit={omit} />)}
      {data.next !== undefined && (showsMore ? <Entries {...level} start={data.next} /> : (
        <li><button type="button" class="entry more" onClick={() => { setShowsMore(true); }}>Show more</button></li>
      ))}
    </>
  );
};

/** Up and Down move between rows; Right and Left expand and collapse a folder. */
const navigate = (event: KeyboardEvent): void => {
  const row = event.target as HTMLElement;
  const rows = [...(event.currentTarget as HTMLElement).querySelectorAll<HTMLElement>('.entry')];
  if (!event.key.startsWith('Arrow') || event.altKey || !rows.includes(row)) return;
  event.preventDefault();
  if (event.key === 'ArrowDown') rows[rows.indexOf(row) + 1]?.focus();
  else if (event.key === 'ArrowUp') rows[rows.indexOf(row) - 1]?.focus();
  else if (row.getAttribute('aria-expanded') === String(event.key === 'ArrowLeft')) row.click();
};

export const Tree = (level: Level) => (
  <ul key={level.browser.layout.value} class="tree" onKeyDown={navigate}><Entries {...level} start={level.prefix} /></ul>
);
