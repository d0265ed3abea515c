// The selected key: its metadata, its actions and its value.
import { useEffect, useMemo, useRef, useState } from 'preact/hooks';
import { Choice } from '../../parts/choice.js';
import { textOfSummary } from '../../parts/contents.js';
import { bytes } from '../../parts/units.js';
import { COLLECTIONS } from '../../source/cluster/keys/collections.js';
import { Key, MAX_EDIT_BYTES } from '../../source/cluster/keys/key.js';
import type { Name } from '../../source/cluster/keys/keyspace.js';
import { Failure, useQuery } from '../query.js';
import { Button, IconButton } from './controls.js';
import { deleteKey, editString, editTtl, renameKey, type Target } from './edits.js';
import { Elements } from './elements.js';
import { Groups } from './groups.js';
import type { Browser } from './model.js';
import { duration, unquoted } from './text.js';
import { MAX_JSON_BYTES, Viewer, type Value } from './viewer.js';

const readString = async (item: Key): Promise<Value> => {
  const bytes = await item.substring(0, MAX_JSON_BYTES + 1);
  if (bytes.length <= MAX_JSON_BYTES) return { bytes };
  return { bytes, remote: { length: Number(await item.ask('STRLEN')), read: (offset, length) => item.substring(offset, length) } };
};

const StringValue = (target: Target) => {
  const { data, error } = useQuery(() => readString(target.item), [target.browser.version.value]);
  if (!data) return <Failure action="read the value" error={error} />;
  return (
    <Viewer value={data}>
      {target.browser.canWrite.value && (data.bytes.length > MAX_EDIT_BYTES
        ? <span class="small soft">Too large to edit (over {bytes(MAX_EDIT_BYTES)})</span>
        : <Button onClick={() => { editString(target, data.bytes); }}>Edit value</Button>)}
    </Viewer>
  );
};

const Contents = ({ type, ...target }: Target & { type: string }) => {
  const [tab, setTab] = useState('entries');
  const collection = COLLECTIONS[type];
  if (!collection) return <StringValue {...target} />;
  return (
    <>
      {type === 'stream' && <div class="toolbar"><Choice<string> name="Stream" options={[['entries', 'Entries'], ['groups', 'Consumer groups']]} value={tab} onChange={setTab} /></div>}
      {tab === 'groups' ? <Groups {...target} /> : <Elements {...target} collection={collection} />}
    </>
  );
};

/** On a narrow screen the key replaces the list, so the focus moves to the Back button and later returns. */
const BackButton = ({ browser }: { browser: Browser }) => {
  const button = useRef<HTMLButtonElement>(null);
  useEffect(() => { button.current!.focus(); }, []);
  const back = (): void => {
    const row = document.querySelector<HTMLElement>('.entry[aria-current=true]');
    browser.selected.value = undefined;
    requestAnimationFrame(() => row?.focus());
  };
  return <button ref={button} type="button" class="button small back" onClick={back}>Back</button>;
};

export const Detail = ({ browser, name }: { browser: Browser; name: Name }) => {
  const item = useMemo(() => new Key(browser.keyspace.value, name), [name]);
  const target = { browser, item };
  const { data, error } = useQuery(() => item.metadata(), [browser.version.value]);
  // The key may have a leader again.
  useEffect(() => { if (error) browser.reload(); }, [browser.topology.value]);
  return (
    <section class="pane key-detail" aria-label="Value">
      <header>
        <BackButton browser={browser} />
        <h2 class="mono" tabIndex={0}>{unquoted(item.bytes)}</h2>
        <IconButton icon="refresh" label="Refresh value" onClick={() => { browser.reload(); }} />
      </header>
      <Failure action="read the key" error={error} />
      {data?.type === 'none' && <p class="soft">This key has expired or was deleted.</p>}
      {data && data.type !== 'none' && (
        <>
          <div class="toolbar metadata">
            <p class="small soft">
              {textOfSummary(data)}{data.type !== 'string' && data.bytes !== undefined && `, ${bytes(data.bytes)}`}, {data.ttlMs < 0 ? 'no TTL' : `TTL ${duration(data.ttlMs)}`}
            </p>
            {browser.canWrite.value && (
              <>
                <Button onClick={() => { editTtl(target, data.ttlMs); }}>Edit TTL</Button>
                <Button onClick={() => { renameKey(target); }}>Rename</Button>
                <Button look="danger" onClick={() => { deleteKey(target); }}>Delete key</Button>
              </>
            )}
          </div>
          <Contents key={data.type} {...target} type={data.type} />
        </>
      )}
    </section>
  );
};
