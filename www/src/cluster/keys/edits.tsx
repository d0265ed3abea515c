// The dialogs that change one key.
import { useState } from 'preact/hooks';
import { binaryOf, bytesOf } from '../../asking/words.js';
import { COLLECTIONS, TYPE_NAMES, type Collection, type Row } from '../../source/cluster/keys/collections.js';
import { CONFLICT, isEqual, Key } from '../../source/cluster/keys/key.js';
import { listIn, textIn } from '../../source/cluster/resp.js';
import { Form, type Input } from './form.js';
import type { Browser } from './model.js';
import { preview } from './text.js';

/** The selected key. */
export interface Target {
  browser: Browser;
  item: Key;
}

const EXISTS = 'a key with this name exists; choose another name';
const KINDS: Partial<Record<string, Input['kind']>> = { Key: 'line', Field: 'line', Score: 'number' };

const input = (label: string, initial?: Uint8Array): Input => ({ label, kind: KINDS[label] ?? 'text', initial });

const Subject = ({ item, element }: { item: Key; element?: Uint8Array }) => (
  <p class="small">{element && <><code>{preview(element)}</code> of </>}<code>{preview(item.bytes)}</code> in database {item.keyspace.database}</p>
);

/** Shows a form that changes one value, and writes nothing if it is unchanged. */
const change = ({ browser, item }: Target, title: string, field: Input, write: (value: Uint8Array) => Promise<void>, element?: Uint8Array): void => {
  const submit = async ([value]: Uint8Array[]): Promise<void> => {
    if (!isEqual(value!, field.initial!)) await write(value!);
  };
  browser.showDialog(title, <Form browser={browser} verb="Save" inputs={[field]} submit={submit}><Subject item={item} element={element} /></Form>);
};

const NewKey = ({ browser }: { browser: Browser }) => {
  const [type, setType] = useState('string');
  const collection = COLLECTIONS[type];
  const submit = async ([bytes, ...values]: Uint8Array[]): Promise<void> => {
    const name = binaryOf(bytes!);
    if (name === '') throw new Error('enter a name for the key');
    await new Key(browser.keyspace.value, name).writeIf(['TYPE'], 'none', [collection?.add(values) ?? ['SET', ...values]], EXISTS);
    browser.selected.value = name;
    browser.rescan();
  };
  return (
    <Form browser={browser} verb="Add" inputs={['Key', ...collection?.inputs ?? ['Value']].map((label) => input(label))} submit={submit}>
      <label>
        <span class="small soft">Type</span>
        <select class="field" value={type} onChange={(event) => { setType(event.currentTarget.value); }}>{TYPE_NAMES.map((name) => <option key={name}>{name}</option>)}</select>
      </label>
    </Form>
  );
};

export const createKey = (browser: Browser): void => { browser.showDialog('New key', <NewKey browser={browser} />); };

export const renameKey = (target: Target): void => {
  change(target, 'Rename key', input('Key', target.item.bytes), async (name) => {
    if (await target.item.ask('RENAMENX', name) === 0) throw new Error(EXISTS);
    target.browser.selected.value = binaryOf(name);
    target.browser.rescan();
  });
};

export const deleteKey = ({ browser, item }: Target): void => {
  const submit = async (): Promise<void> => {
    await item.ask('UNLINK');
    browser.selected.value = undefined;
  };
  browser.showDialog('Delete key', <Form browser={browser} verb="Delete" submit={submit}><Subject item={item} /></Form>);
};

export const editString = (target: Target, old: Uint8Array): void => {
  change(target, 'Edit value', input('Value', old), async (value) => {
    if (await target.item.ask('SET', value, 'IFEQ', old, 'KEEPTTL') === null) throw new Error(CONFLICT);
  });
};

/** Edits the TTL of the key, or of one of its hash fields. */
export const editTtl = ({ browser, item }: Target, ttlMs: number, field?: Uint8Array): void => {
  const submit = async ([value]: Uint8Array[]): Promise<void> => {
    const seconds = textIn(value).trim();
    // Zero or less would delete it.
    if (!/^([1-9]\d*)?$/.test(seconds)) throw new Error('the TTL must be a positive whole number of seconds, or empty');
    const [command, ...rest] = seconds === '' ? ['PERSIST'] : ['EXPIRE', seconds];
    const isGone = field
      ? listIn(await item.ask(`H${command}`, ...rest, 'FIELDS', '1', field))[0] === -2
      : await item.ask(command, ...rest) === 0 && await item.ask('TYPE') === 'none';
    if (isGone) throw new Error('it has expired or was deleted');
  };
  const seconds: Input = { label: 'TTL in seconds (empty for none)', kind: 'number', initial: bytesOf(ttlMs < 0 ? '' : String(Math.ceil(ttlMs / 1000))) };
  browser.showDialog('Edit TTL', <Form browser={browser} verb="Save" inputs={[seconds]} submit={submit}><Subject item={item} element={field} /></Form>);
};

export const addElement = ({ browser, item }: Target, collection: Collection): void => {
  const submit = async (values: Uint8Array[]): Promise<void> => {
    // An expired key would come back without its TTL.
    if (await item.ask('TYPE') === 'none') throw new Error('the key has expired or was deleted');
    if (await item.ask(...collection.add(values)) === 0) throw new Error(`this ${collection.noun} exists; edit it instead`);
  };
  const inputs = collection.inputs.map((label) => input(label));
  browser.showDialog(`Add ${collection.noun}`, <Form browser={browser} verb="Add" inputs={inputs} submit={submit}><Subject item={item} /></Form>);
};

/** What identifies a row in its collection. */
export const idOf = (collection: Collection, { label, value }: Row): Uint8Array => (collection.noun === 'member' ? value : label!);

export const editElement = (target: Target, collection: Collection, row: Row): void => {
  const field = collection === COLLECTIONS.zset ? input('Score', row.label) : input(collection.value, row.value);
  change(target, `Edit ${collection.noun}`, field, (value) => collection.edit!(target.item, row, value), idOf(collection, row));
};

export const deleteElement = ({ browser, item }: Target, collection: Collection, row: Row): void => {
  browser.showDialog(`Delete ${collection.noun}`, (
    <Form browser={browser} verb="Delete" submit={() => collection.remove(item, row)}><Subject item={item} element={idOf(collection, row)} /></Form>
  ));
};
