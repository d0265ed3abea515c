// A stream's consumer groups, and the consumers and pending entries of one of them.
import type { ComponentChild } from 'preact';
import { useState } from 'preact/hooks';
import { binaryOf } from '../../asking/words.js';
import { count } from '../../parts/units.js';
import { PAGE_ROWS, pageOf, type Page } from '../../source/cluster/keys/collections.js';
import { isEqual, type Key } from '../../source/cluster/keys/key.js';
import { bytesIn, listIn, pairsIn, textIn } from '../../source/cluster/resp.js';
import type { Reply } from '../../source/source.js';
import { Failure } from '../query.js';
import { Table, usePages } from './controls.js';
import type { Target } from './edits.js';
import { duration, preview } from './text.js';

const number = (reply: Reply | undefined): string => (reply === null ? 'unknown' : count(Number(reply)));

const nameOf = (info: Map<string, Reply>): Uint8Array => bytesIn(info.get('name'));

/** XINFO has no cursor, so its reply is paged here. */
const infoPage = async (item: Key, cursor = '0', subcommand: string, ...rest: Uint8Array[]): Promise<Page<Map<string, Reply>>> => {
  const all = listIn(await item.keyspace.ask('XINFO', subcommand, item.bytes, ...rest));
  const end = Number(cursor) + PAGE_ROWS;
  return pageOf(all.slice(Number(cursor), end + 1).map(pairsIn), () => String(end));
};

const Section = <T,>({ title, columns, pages, cells }: { title: string; columns: string[]; pages: ReturnType<typeof usePages<T>>; cells(row: T): ComponentChild[] }) => (
  <>
    <h3>{title}</h3>
    <Failure action="read the consumer groups" error={pages.error} />
    {pages.rows && (pages.rows.length === 0 ? <p class="small soft">None.</p> : (
      <Table label={title} columns={columns}>
        {pages.rows.map((row, index) => <tr key={index}>{cells(row).map((cell, column) => <td key={column} class="mono">{cell}</td>)}</tr>)}
      </Table>
    ))}
    {pages.pager}
  </>
);

const Group = ({ browser, item, name }: Target & { name: Uint8Array }) => {
  const consumers = usePages((cursor) => infoPage(item, cursor, 'CONSUMERS', name), browser.version.value);
  const pending = usePages(async (cursor = '-') => {
    const entries = listIn(await item.ask('XPENDING', name, cursor, '+', String(PAGE_ROWS + 1)));
    return pageOf(entries.map(listIn), ([id]) => textIn(id));
  }, browser.version.value);
  return (
    <>
      <Section
        title={`Consumers of ${preview(name)}`} columns={['Consumer', 'Pending', 'Idle']} pages={consumers}
        cells={(info) => [preview(nameOf(info)), number(info.get('pending')), duration(Number(info.get('idle')))]}
      />
      <Section
        title={`Pending entries of ${preview(name)}`} columns={['ID', 'Consumer', 'Deliveries', 'Idle']} pages={pending}
        cells={([id, consumer, idleMs, deliveries]) => [textIn(id), preview(bytesIn(consumer)), number(deliveries), duration(Number(idleMs))]}
      />
    </>
  );
};

export const Groups = (target: Target) => {
  const groups = usePages((cursor) => infoPage(target.item, cursor, 'GROUPS'), target.browser.version.value);
  const [chosen, setChosen] = useState<Uint8Array | null>(null);
  const names = groups.rows?.map(nameOf) ?? [];
  const shown = names.find((name) => isEqual(name, chosen)) ?? names[0];
  return (
    <div class="groups">
      <Section
        title="Groups" columns={['Group', 'Consumers', 'Pending', 'Lag', 'Last delivered']} pages={groups}
        cells={(info) => [
          <button type="button" class="cell link" aria-current={nameOf(info) === shown} onClick={() => { setChosen(nameOf(info)); }}>{preview(nameOf(info))}</button>,
          ...['consumers', 'pending', 'lag'].map((field) => number(info.get(field))),
          textIn(info.get('last-delivered-id')),
        ]}
      />
      {shown && <Group key={binaryOf(shown)} {...target} name={shown} />}
    </div>
  );
};
