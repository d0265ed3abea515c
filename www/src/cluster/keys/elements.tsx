// The elements of a collection, as a paged table.
import { useState } from 'preact/hooks';
import { head } from '../../asking/words.js';
import { bytes as size, count } from '../../parts/units.js';
import { COLLECTIONS, type Collection, type Row } from '../../source/cluster/keys/collections.js';
import type { KeyCommand } from '../../source/cluster/keys/key.js';
import { fullLength, isTruncated } from '../../source/cluster/parser.js';
import { bytesIn } from '../../source/cluster/resp.js';
import { Failure, useQuery } from '../query.js';
import { Button, IconButton, Search, Table, usePages } from './controls.js';
import { addElement, deleteElement, editElement, editTtl, idOf, type Target } from './edits.js';
import { duration, preview } from './text.js';
import { Viewer } from './viewer.js';

type Props = Target & { collection: Collection };
type CellProps = Target & { title: string; bytes: Uint8Array; get?: KeyCommand };

/** No command reads a part of an element, so the viewer holds it in memory. */
const MAX_ELEMENT_BYTES = 64 * 2 ** 20;
const FIELDS_SHOWN = 20;

const ElementViewer = ({ item, bytes, get }: CellProps) => {
  const { data, error } = useQuery(async () => {
    const all = get && isTruncated(bytes) ? bytesIn(await item.read(get, MAX_ELEMENT_BYTES)) : bytes;
    if (!isTruncated(all)) return { bytes: all, note: size(all.length) };
    return { bytes: head(all, all.length - 1), note: `The first ${size(all.length)} of ${size(fullLength(all))}` };
  }, []);
  return data ? <Viewer value={data}><span class="small soft">{data.note}</span></Viewer> : <Failure action="read the element" error={error} />;
};

/** The beginning of a value, which opens all of it. */
const Cell = (props: CellProps) => (
  <button type="button" class="cell" onClick={() => { props.browser.showDialog(props.title, <ElementViewer {...props} />); }}>{preview(props.bytes)}</button>
);

const StreamFields = ({ fields, ...target }: Target & { fields: NonNullable<Row['fields']> }) => {
  const [limit, setLimit] = useState(FIELDS_SHOWN);
  return (
    <div class="stream-fields">
      {fields.slice(0, limit).map(([name, value], index) => <div key={index}><span class="soft">{preview(name)}</span> <Cell {...target} title={preview(name)} bytes={value} /></div>)}
      {fields.length > limit && <Button onClick={() => { setLimit(2 * limit); }}>{count(fields.length - limit)} more</Button>}
    </div>
  );
};

const ElementRow = ({ row, collection, ...target }: Props & { row: Row }) => {
  const { label, value, fields, ttlMs } = row;
  const id = idOf(collection, row);
  const isHash = collection === COLLECTIONS.hash;
  const canWrite = target.browser.canWrite.value;
  const isPartial = isTruncated(id) || isTruncated(value);
  const ttl = ttlMs === undefined ? 'unknown' : ttlMs < 0 ? 'none' : duration(ttlMs);
  return (
    <tr>
      {label && <td class="mono">{isHash ? <Cell {...target} title="Field" bytes={label} /> : preview(label)}</td>}
      <td class="mono">{fields ? <StreamFields {...target} fields={fields} /> : <Cell {...target} title={collection.value} bytes={value} get={collection.get?.(row)} />}</td>
      {isHash && <td>{canWrite ? <button type="button" class="cell link" aria-label={`TTL of ${preview(id)}: ${ttl}`} onClick={() => { editTtl(target, ttlMs ?? -1, label); }}>{ttl}</button> : ttl}</td>}
      {canWrite && (
        <td class="row-actions">
          {collection.edit && <IconButton icon="edit" label={`Edit ${preview(id)}${isPartial ? ' (too large)' : ''}`} disabled={isPartial} onClick={() => { editElement(target, collection, row); }} />}
          <IconButton icon="delete" label={`Delete ${preview(id)}`} disabled={isPartial && !isHash} onClick={() => { deleteElement(target, collection, row); }} />
        </td>
      )}
    </tr>
  );
};

const Rows = ({ search, isReversed, ...props }: Props & { search: string; isReversed: boolean }) => {
  const { browser, item, collection } = props;
  const { rows, error, pager, page } = usePages((cursor, signal) => collection.page(item, { cursor, search, isReversed, signal }), browser.version.value);
  return (
    <>
      <Failure action="read the elements" error={error} />
      {rows?.length ? (
        <Table key={page} label="Elements" columns={[collection.label, collection.value, collection === COLLECTIONS.hash && 'TTL', browser.canWrite.value && 'Actions']}>
          {rows.map((row, index) => <ElementRow key={index} {...props} row={row} />)}
        </Table>
      ) : !error && <p class="small soft">{rows ? 'Nothing found.' : 'Loading…'}</p>}
      {pager}
    </>
  );
};

export const Elements = (props: Props) => {
  const { collection } = props;
  const [search, setSearch] = useState('');
  const [order, setOrder] = useState(0);
  // ZSCAN has no order.
  const orders = collection === COLLECTIONS.zset && search !== '' ? undefined : collection.orders;
  return (
    <>
      <div class="toolbar">
        <Search label={collection.search} onSearch={setSearch} />
        {orders && (
          <select class="field" aria-label="Order" value={orders[order]} onChange={(event) => { setOrder(event.currentTarget.selectedIndex); }}>
            {orders.map((name) => <option key={name}>{name}</option>)}
          </select>
        )}
        {props.browser.canWrite.value && <Button onClick={() => { addElement(props, collection); }}>Add {collection.noun}</Button>}
      </div>
      <Rows key={`${order} ${search}`} {...props} search={search} isReversed={order === 1} />
    </>
  );
};
