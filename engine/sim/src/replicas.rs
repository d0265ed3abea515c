//! Inspects the replicas of a range across all machines. Inspection never affects the run.

use super::cluster::{Cluster, Controller};
use trilith_cluster::ring::effect::HardState;
use trilith_cluster::ring::entry::Content;
use trilith_cluster::ring::membership::{Configuration, Member};
use trilith_cluster::ring::replica::Replica;
use trilith_cluster::ring::{LogId, RangeId, Term};

/// A snapshot of a replica's state.
#[derive(Clone, Debug)]
pub(super) struct ReplicaStatus {
    /// The index of the replica's machine.
    pub(super) machine: usize,
    pub(super) me: Member,
    pub(super) is_leader: bool,
    pub(super) term: Term,
    pub(super) last: LogId,
    pub(super) applied: LogId,
    /// Whether this is a follower whose only unapplied entry is a no-op entry, such as the one that starts a scrub.
    pub(super) lags_by_noop: bool,
    pub(super) hard_state: HardState,
    pub(super) is_terminated: bool,
    pub(super) configuration: Configuration,
}

impl ReplicaStatus {
    fn of(machine: usize, replica: &Replica) -> Self {
        let unapplied = replica.entries_from(replica.applied().index + 1);
        Self {
            machine,
            me: replica.me(),
            is_leader: replica.is_leader(),
            term: replica.term(),
            last: replica.last(),
            applied: replica.applied(),
            lags_by_noop: !replica.is_leader()
                && matches!(&unapplied[..], [entry] if matches!(entry.content, Content::NoOp)),
            hard_state: replica.state(),
            is_terminated: replica.is_terminated(),
            configuration: replica.configuration().clone(),
        }
    }

    /// Whether this replica is the only voter of the current or outgoing configuration, even if it is not the leader.
    pub(super) fn is_sole_voter(&self) -> bool {
        let mut sides = (self.configuration.outgoing.iter()).chain([&self.configuration.voters]);
        sides.any(|side| side.members == [self.me])
    }

    /// Whether the replica may lack data that the quorum's guarantees depend on.
    pub(super) fn may_lack_data(&self) -> bool {
        self.hard_state.may_have_lost_entries || self.hard_state.has_diverged || self.is_terminated
    }
}

impl<C: Controller> Cluster<C> {
    /// Returns the replicas of a range on running nodes.
    pub(super) fn replicas(&self, range: RangeId) -> Vec<ReplicaStatus> {
        let machines = self.machines.iter().enumerate();
        let replicas = machines.filter_map(|(index, machine)| {
            let node = machine.node.as_ref()?;
            node.inspect(range, |replica| ReplicaStatus::of(index, replica))
        });
        replicas.collect()
    }

    /// Returns the leader with the highest term, ignoring paused machines.
    pub(super) fn leader_of(&self, range: RangeId) -> Option<ReplicaStatus> {
        let replicas = self.replicas(range).into_iter();
        replicas
            .filter(|replica| replica.is_leader && !self.machines[replica.machine].is_paused)
            .max_by_key(|replica| replica.term)
    }
}
