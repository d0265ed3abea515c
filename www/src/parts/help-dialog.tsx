// What the words mean, and the keys.
import type { Model } from '../state/model.js';
import { KEYS } from '../state/keys.js';
import { Dialog } from './dialog.js';

const WORDS: readonly [string, string][] = [
  ['Node', 'One server in the cluster. Here, each node runs the real engine on a simulated disk and network.'],
  ['Range', 'One of 256 equal segments of the hash ring. A key’s hash determines its range. Ranges are coloured by their leader.'],
  ['Replica', 'A copy of a range on one node. The replication factor, N, is the number of replicas per range.'],
  ['Leader', 'The replica that orders a range’s writes and sends them to the other replicas, its followers.'],
  ['Quorum', 'The number of replicas that an operation needs: W for a write, R for a read. If W + R > N, reads see every acknowledged write.'],
  ['Election', 'The vote by which a range’s replicas choose a new leader when they lose contact with the old one.'],
  ['Term', 'A number that increases with every election. A term has at most one leader, and replicas reject leaders from older terms.'],
  ['Linearizable', 'Every operation appears to take effect at one instant between its request and its reply, as on a single server.'],
  ['WAL', 'The write-ahead log. Writes are appended to it first, so that a node can recover them after a crash.'],
  ['Memtable', 'An in-memory buffer of recent writes. When full, it is flushed to disk as an SSTable.'],
  ['SSTable', 'An immutable file of keys and values, sorted by key.'],
  ['Compaction', 'Background merging of SSTables, which discards overwritten and deleted data.'],
];

export const HelpDialog = ({ model }: { model: Model }) => (
  <Dialog isOpen={model.isHelpOpen} title="Help">
    <dl class="terms">
      {WORDS.map(([word, means]) => (
        <div key={word}>
          <dt>{word}</dt>
          <dd>{means}</dd>
        </div>
      ))}
    </dl>
    <h3>Keyboard shortcuts</h3>
    <dl class="keys">
      {KEYS.map(({ shown, says }) => (
        <div key={shown}>
          <dt><kbd>{shown}</kbd></dt>
          <dd>{says}</dd>
        </div>
      ))}
    </dl>
    <p class="small soft">Click a node to select it. Drag a line across the ring with the mouse to partition the network.</p>
  </Dialog>
);
