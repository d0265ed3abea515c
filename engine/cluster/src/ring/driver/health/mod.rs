//! Determines the [`Condition`] of this node (rule 16). The condition is the single source for readiness probes, the
//! status, Sentinel, the metrics and the other members.

mod catch_up;
mod diagnosis;
mod reachability;
mod succession;
mod witness;

use std::sync::Arc;

use parking_lot::Mutex;

use super::{Admin, Cluster, Env, Handles, Shards, View};
use crate::ring::health::Condition;
use crate::ring::meta::ClusterMap;
use crate::ring::mux::MuxInput;
use crate::ring::replica::Mutation;
use catch_up::CatchUp;
pub use diagnosis::{Cause, Diagnosis, NodeCounts, Predecessor};
use succession::PredecessorSearch;
use trilith_store::{Error, Runtime, Storage};
pub use witness::Witness;

/// How long a node may be cut off from a leader before it becomes unready. Long enough for several elections.
const PARTITION_TIMEOUT_MS: u64 = 5_000;

/// The health signals that the host supplies to the driver.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HostHealth {
    /// The wall clock has been skewed relative to the other members for a sustained period.
    pub is_clock_skewed: bool,
    /// The disk has less free space than the store is about to need.
    pub is_low_on_space: bool,
    /// The host cannot serve clients yet.
    pub is_starting: bool,
}

/// Assesses this node's health, and decides whether to admit the processes of other members.
pub struct Health<S: Storage, R: Runtime> {
    env: Arc<Env<S, R>>,
    cluster: Arc<Cluster<S, R>>,
    shards: Arc<Shards<S, R>>,
    admin: Arc<Admin<S, R>>,
    pub witness: Witness<S, R>,
    pub host: Mutex<HostHealth>,
    catch_up: Arc<CatchUp>,
    predecessors: Mutex<PredecessorSearch>,
    /// The time since which this node has been cut off from a leader. Locked during a check, so that conditions are
    /// published in the order of their assessments.
    partitioned_since_ms: Mutex<Option<u64>>,
}

impl<S: Storage, R: Runtime> Health<S, R> {
    pub fn new(handles: &Handles<S, R>, admin: &Arc<Admin<S, R>>) -> Self {
        Self {
            env: Arc::clone(&handles.env),
            cluster: Arc::clone(&handles.cluster),
            shards: Arc::clone(&handles.shards),
            admin: Arc::clone(admin),
            witness: Witness::new(handles),
            host: Mutex::default(),
            catch_up: Arc::default(),
            predecessors: Mutex::default(),
            partitioned_since_ms: Mutex::default(),
        }
    }

    /// Assesses the node's health now, and publishes any change.
    pub fn check(&self) -> Diagnosis {
        if self.env.check_disk() {
            let stalled = || MuxInput::Stalled(self.env.stall.is_stalled());
            (self.shards).step_each(|shard, now| shard.step(now, stalled()));
        }
        let (view, mut partitioned_since_ms) =
            (self.cluster.view(), self.partitioned_since_ms.lock());
        let (condition, cause) = self.assess(&view, &mut partitioned_since_ms);
        if !view.is_single_node() {
            self.record_outage(condition, &view);
        }
        let has_changed = self.cluster.set_condition(condition);
        drop(partitioned_since_ms);
        if has_changed {
            self.shards.refresh_view_soon();
        }
        Diagnosis { condition, cause }
    }

    /// Marks the node as unready until its replicas have caught up again.
    pub fn mark_lagging(&self) {
        self.catch_up.invalidate();
    }

    fn assess(&self, view: &View, partitioned_since_ms: &mut Option<u64>) -> (Condition, Cause) {
        let unreachable = self.unreachable_leader(view);
        let now_ms = self.env.now_ms();
        *partitioned_since_ms = unreachable.and(partitioned_since_ms.or(Some(now_ms)));
        let is_overdue = |since_ms| now_ms >= since_ms + PARTITION_TIMEOUT_MS;
        let is_cut_off = partitioned_since_ms.is_some_and(is_overdue)
            && !self.env.has_mutation(Mutation::ReadyWhenCutOff);
        if let Some(unfit) = self.leader_ineligibility_reason() {
            return unfit;
        }
        let Some(map) = &view.map else {
            return (Condition::Joining, Cause::None);
        };
        if let Some(diagnosis) = self.check_membership(map) {
            diagnosis
        } else if self.host.lock().is_low_on_space {
            (Condition::LowOnSpace, Cause::None)
        } else if let Some(majority) = self.check_majority(view, map) {
            (Condition::NoMajority, Cause::Minority(majority))
        } else if let Some(leader) = unreachable.filter(|_| is_cut_off) {
            (Condition::CutOff, Cause::Unreachable(leader))
        } else {
            match (self.has_caught_up(view), self.host.lock().is_starting) {
                (_, true) => (Condition::CatchingUp, Cause::Starting),
                (false, _) => (Condition::CatchingUp, Cause::None),
                (true, _) => (Condition::Ready, Cause::None),
            }
        }
    }

    /// Returns the reason that the node is ineligible to lead, if any.
    fn leader_ineligibility_reason(&self) -> Option<(Condition, Cause)> {
        let storage_fault =
            |condition, error: Option<Error>| Some((condition, Cause::Storage(error?)));
        if self.cluster.condition() == Condition::Stopping {
            return Some((Condition::Stopping, Cause::None));
        }
        let is_skewed = self.host.lock().is_clock_skewed;
        storage_fault(Condition::Failed, self.env.failure())
            .or_else(|| storage_fault(Condition::Stalled, self.env.stall.error()))
            .or_else(|| storage_fault(Condition::ReadOnly, self.env.store.transient_error()))
            .or(is_skewed.then_some((Condition::ClockSkewed, Cause::None)))
    }

    /// Returns the reason that the node is not a full member, if any.
    fn check_membership(&self, map: &ClusterMap) -> Option<(Condition, Cause)> {
        let me = self.env.id;
        if map.removed.contains(&me) {
            Some((Condition::Removed, Cause::None))
        } else if let Some(predecessor) = self.voting_predecessor(map) {
            Some((Condition::Replacing, Cause::Predecessor(predecessor)))
        } else if !map.members.contains_key(&me) {
            Some((Condition::Joining, Cause::None))
        } else {
            (map.is_draining(me)).then_some((Condition::Drained, Cause::None))
        }
    }

    /// Records an outage: a condition in which the local replicas fall behind and clients may time out.
    fn record_outage(&self, condition: Condition, view: &View) {
        let is_outage = match condition {
            Condition::Stalled | Condition::CutOff => true,
            Condition::NoMajority => view.has_leader.contains(&false),
            _ => false,
        };
        if is_outage {
            self.env.outages.extend(self.env.now_ms());
        }
        if is_outage || condition == Condition::ReadOnly {
            self.mark_lagging();
        }
    }
}
