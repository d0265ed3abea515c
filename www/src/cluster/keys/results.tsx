// Lists that need a scan of the database: the matches of a pattern or type, and the largest keys.
import { useMemo } from 'preact/hooks';
import { bytes, counted } from '../../parts/units.js';
import { orderedKeys } from '../../source/cluster/keys/listing.js';
import { measure, search, type Progress } from '../../source/cluster/keys/scans.js';
import { Failure, useQuery } from '../query.js';
import { Button } from './controls.js';
import type { Browser } from './model.js';
import { ScanWarning } from './scan-warning.js';
import { KeyRow, Tree } from './tree.js';

const Status = ({ browser, query, children }: { browser: Browser; query: ReturnType<typeof useQuery>; children: string }) =>
  query.error ? <Failure action="scan the keys" error={query.error} /> : (
    <div class="toolbar scan-status">
      <p class="small soft" role="status" aria-busy={query.isLoading}>{children}</p>
      {query.isLoading && <Button onClick={query.stop}>Stop</Button>}
      <ScanWarning browser={browser} />
    </div>
  );

export const Matches = ({ browser }: { browser: Browser }) => {
  const query = useQuery<Progress<typeof search>>((signal, report) => search(browser.keyspace.value, browser.filter.value, signal, report), []);
  const { names = [], end } = query.data ?? {};
  const source = useMemo(() => orderedKeys(names), [query.data]);
  const suffix = end ? { complete: '.', limit: '. There are more; narrow the filter.' }[end] : query.isLoading ? ' so far…' : ' before the scan was stopped.';
  return (
    <>
      <Status browser={browser} query={query}>{`Found ${counted(names.length, 'key')}${suffix}`}</Status>
      {names.length > 0 && <Tree browser={browser} source={source} prefix="" />}
    </>
  );
};

export const Largest = ({ browser }: { browser: Browser }) => {
  const query = useQuery<Progress<typeof measure>>((signal, report) => measure(browser.keyspace.value, browser.filter.value, signal, report), []);
  const { largest = [], keys = 0, bytes: total = 0, isComplete } = query.data ?? {};
  const suffix = isComplete ? '.' : query.isLoading ? ' so far…' : ' before the scan was stopped.';
  return (
    <>
      <Status browser={browser} query={query}>{`Measured ${bytes(total)} in ${counted(keys, 'key')}${suffix}`}</Status>
      <ol class="tree">{largest.map(([name, size]) => <KeyRow key={name} browser={browser} name={name} note={bytes(size)} />)}</ol>
    </>
  );
};
