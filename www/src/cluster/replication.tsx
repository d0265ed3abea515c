// The configured N, W and R beside those in effect. They differ in a cluster of fewer than N nodes, where each range has a
// single voter (engine/cluster/src/ring/meta/mover.rs), and while a change is being carried out.
import { counted, quorumText } from '../parts/units.js';
import type { Copy } from '../source/cluster/status.js';
import type { Survey } from '../source/cluster/survey.js';
import { ARCS } from '../source/frame.js';

type Warning = readonly [title: string, text: string];

/** The most up-to-date replica of each data range, among the nodes that replied. */
const newestReplicas = ({ nodes }: Survey): Copy[] => {
  const newest = new Map<number, Copy>();
  for (const replica of nodes.flatMap(({ heard }) => heard?.copies ?? [])) {
    // A replica without voters has not received its range's configuration yet.
    if (replica.range >= ARCS || replica.role === 'void' || replica.voters.length === 0) continue;
    const known = newest.get(replica.range);
    if (!known || (replica.term - known.term || replica.last - known.last) > 0) newest.set(replica.range, replica);
  }
  return [...newest.values()];
};

/** One line for each setting in effect, with the number of its ranges if there are several. */
const inEffect = (ranges: readonly Copy[], all: number): string[] => {
  const counts = new Map<string, number>();
  for (const { n, w, r } of ranges) {
    const text = quorumText(n, w, r);
    counts.set(text, (counts.get(text) ?? 0) + 1);
  }
  if (counts.size === 0) return ['unknown'];
  return [...counts].map(([text, count]) => (count === all ? text : `${text} (${counted(count, 'range')})`));
};

/** Why `single` ranges have one voter each, and what to do about it. */
const noRedundancy = ({ nodes, masters }: Survey, n: number, single: number): string => {
  if (n === 1) return 'With N=1, each range has one replica and is lost with that node’s disk.';
  const active = nodes.filter(({ member }) => member.state === 'active').length;
  if (active >= n) return `Until new replicas catch up, there is only one voting replica in ${single} of ${counted(masters.length, 'range')}.`;
  const remedy = `Add ${counted(n - active, 'more node')} for N=${n} to take effect.`;
  if (nodes.length === 1) return `This node holds the only replica of each range. If its disk fails, the data is lost. ${remedy}`;
  return `With fewer than ${n} active nodes, each range has one voting replica. The others are learners: writes do not wait for them, and they cannot take over. ${remedy}`;
};

const warningsOf = (survey: Survey, n: number, ranges: readonly Copy[]): Warning[] => {
  const down = new Set(survey.nodes.filter(({ isDown }) => isDown).map(({ member }) => member.id));
  const single = ranges.filter((range) => range.n === 1).length;
  const degraded = ranges.filter(({ voters }) => voters.some((id) => down.has(id))).length;
  const warnings: Warning[] = [];
  if (single > 0) warnings.push(['No redundancy.', noRedundancy(survey, n, single)]);
  if (n === 2 && single < ranges.length) warnings.push(['No failover.', 'With N=2, an election needs both replicas.']);
  if (degraded > 0) warnings.push(['Degraded.', `A voting replica is down in ${degraded} of ${counted(survey.masters.length, 'range')}.`]);
  return warnings;
};

export const Replication = ({ survey }: { survey: Survey }) => {
  const { quorum, version } = survey.status;
  if (!quorum) return <p class="soft">This node has not received the cluster map yet.</p>;
  const ranges = newestReplicas(survey);
  return (
    <section class="replication small" aria-label="Replication">
      <dl>
        <dt class="soft">Mode</dt>
        <dd>{survey.status.mode ?? 'cluster'}</dd>
        <dt class="soft">Configured</dt>
        <dd data-quorum="configured" title="N: replication factor, W: write quorum, R: read quorum">{quorumText(quorum.n, quorum.w, quorum.r)}</dd>
        <dt class="soft">In effect</dt>
        {inEffect(ranges, survey.masters.length).map((text) => <dd key={text} data-quorum="effective">{text}</dd>)}
        <dt class="soft">Cluster map</dt>
        <dd>version {version}</dd>
      </dl>
      {warningsOf(survey, quorum.n, ranges).map(([title, text]) => <p key={title}><b>{title}</b> {text}</p>)}
    </section>
  );
};
