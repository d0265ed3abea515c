// Lists that need a scan of the database: the matches of a pattern or type, and the largest keys.
import { useMemo } from 'preact/hooks';
import { bytes, counted } from '../../parts/units.js';
import { orderedKeys } from '../../source/cluster/keys/listing.js';
import { measure, search, type Progress } from '../../source/cluster/keys/scans.js';
import { Failure } from '../query.js';
import { Button } from './controls.js';
import { useListing, type KeySource } from './listing.js';
import type { Browser } from './model.js';
import { KeyRow, Tree } from './tree.js';

type Query = ReturnType<typeof useListing>;

const suffixOf = ({ isComplete, isLoading }: Query): string => (isComplete ? '.' : isLoading ? ' so far…' : ' before the scan was stopped.');

const Status = ({ query, children }: { query: Query; children: string }) =>
  query.error ? <Failure action="scan the keys" error={query.error} /> : (
    <div class="toolbar scan-status">
      <p class="small soft" role="status" aria-busy={query.isLoading}>{children}</p>
      {query.isLoading && <Button onClick={query.stop}>Stop</Button>}
      {query.warning}
    </div>
  );

export const Matches = ({ browser }: { browser: Browser }) => {
  const query = useListing<Progress<typeof search>>(browser.keyspace.value, (shards, signal, report) => search(shards, browser.filter.value, signal, report), []);
  const { names = [], hasMore } = query.data ?? {};
  const source = useMemo((): KeySource => {
    const keys = orderedKeys(names);
    return { read: (list) => list(keys) };
  }, [query.data]);
  const suffix = hasMore ? '. There are more; narrow the filter.' : suffixOf(query);
  return (
    <>
      <Status query={query}>{`Found ${counted(names.length, 'key')}${suffix}`}</Status>
      {names.length > 0 && <Tree browser={browser} source={source} prefix="" />}
    </>
  );
};

export const Largest = ({ browser }: { browser: Browser }) => {
  const query = useListing<Progress<typeof measure>>(browser.keyspace.value, (shards, signal, report) => measure(shards, browser.filter.value, signal, report), []);
  const { largest = [], keys = 0, bytes: total = 0 } = query.data ?? {};
  return (
    <>
      <Status query={query}>{`Measured ${bytes(total)} in ${counted(keys, 'key')}${suffixOf(query)}`}</Status>
      <ol class="tree">{largest.map(([name, size]) => <KeyRow key={name} browser={browser} name={name} note={bytes(size)} />)}</ol>
    </>
  );
};
