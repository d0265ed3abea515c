// Layer 2 as a picture: what is written first, what gathers in the memtable, and the sorted tables that come of it.
import { bytes, count, counted } from '../parts/units.js';
import { ARCS } from '../source/frame.js';
import type { RunningView, TableView } from '../source/source.js';
import { MEMTABLE_BYTES } from '../state/start.js';

const Table = ({ table }: { table: TableView }) => {
  const [from, to] = [table.smallest[0] / ARCS, (table.largest[0] + 1) / ARCS];
  const says = `SSTable ${table.id}: ${count(table.entries)} entries, ${bytes(table.bytes)}, Bloom filter ${bytes(table.filterBytes)}, written by ${table.creator}`;
  return <i class="table" style={{ left: `${from * 100}%`, width: `${(to - from) * 100}%` }} title={says} />;
};

const Log = ({ view: { log } }: { view: RunningView }) => {
  const most = Math.max(...log.segments.map(([, size]) => size), 1);
  return (
    <div class="row">
      <span class="small">WAL</span>
      <div class="segments" role="img" aria-label={counted(log.segments.length, 'WAL segment')}>
        {log.segments.slice(-12).map(([id, size]) => <i key={id} title={`WAL segment ${id}: ${bytes(size)}`} style={{ flexGrow: 0.15 + size / most }} />)}
      </div>
      <span class="small soft">{bytes(log.segments.reduce((sum, [, size]) => sum + size, 0))}</span>
    </div>
  );
};

export const Disk = ({ view }: { view: RunningView }) => {
  const { memtable, frozen, levels } = view;
  const used = levels.map((tables, level) => ({ tables, level })).filter(({ tables, level }) => tables.length > 0 || level < 2);
  return (
    <section class="layer">
      <header>
        <h2>LSM tree</h2>
        <p class="small soft">all keys, sorted</p>
      </header>
      <Log view={view} />
      <div class="row">
        <span class="small">Memtable</span>
        <div class="fill" role="img" aria-label={`${bytes(memtable.bytes)} of ${bytes(MEMTABLE_BYTES)} used`}>
          <i style={{ width: `${Math.min(100, (memtable.bytes / MEMTABLE_BYTES) * 100)}%` }} />
          {frozen.map(({ id }) => <b key={id}>immutable</b>)}
        </div>
        <span class="small soft">{count(memtable.entries)} keys</span>
      </div>
      {used.map(({ tables, level }) => (
        <div class="row" key={level}>
          <span class="small">Level {level}</span>
          <div class={`tables ${level === 0 ? 'over' : ''}`} role="img" aria-label={counted(tables.length, 'SSTable')} style={{ '--rows': level === 0 ? Math.max(tables.length, 1) : 1 }}>
            {tables.map((table) => <Table key={table.id} table={table} />)}
          </div>
          <span class="small soft">{tables.length === 0 ? 'empty' : bytes(tables.reduce((sum, table) => sum + table.bytes, 0))}</span>
        </div>
      ))}
      <p class="small soft">
        A write goes to the write-ahead log (WAL) on disk, then to the memtable in memory. A full memtable is flushed to a sorted
        file, an SSTable, on level 0. Compaction merges SSTables into deeper levels.
      </p>
    </section>
  );
};
