// Loads a list or count of keys for a component, and warns while keys may be missing from it.
import type { OrderedKeys } from '../../source/cluster/keys/keyspace.js';
import type { Shards } from '../../source/cluster/keys/shards.js';
import { useQuery } from '../query.js';

interface Source<S> {
  read<T>(list: (keys: S) => Promise<T>, signal: AbortSignal, onPartial: (result: T | undefined) => void): Promise<T>;
}

export type KeySource = Source<OrderedKeys>;

export const useListing = <T, S = Shards>(source: Source<S>, list: (keys: S, signal: AbortSignal, report: (progress: T) => void) => Promise<T>, inputs: readonly unknown[]) => {
  const { data, ...query } = useQuery<{ value?: T; isPartial?: boolean; isComplete?: boolean }>(async (signal, report) => {
    let state: { value?: T; isPartial?: boolean } = {};
    const onProgress = (value: T): void => { report(state = { ...state, value }); };
    const onPartial = (value = state.value): void => { report(state = { value, isPartial: true }); };
    return { value: await source.read((keys) => list(keys, signal, onProgress), signal, onPartial), isComplete: true };
  }, inputs);
  const warning = data?.isPartial && (
    <p class="small wrong" role="status">
      Keys may be missing, because leaders changed or are unreachable.{query.isLoading && ' Retrying once every range has a stable leader.'}
    </p>
  );
  return { ...query, data: data?.value, isComplete: data?.isComplete ?? false, warning };
};
