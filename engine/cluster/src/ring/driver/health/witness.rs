//! Decides whether to admit the processes that connect to this node, and acts on other members' decisions about this
//! process. This detects data directories that were copied or rolled back (rule 18).

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

use crate::ring::driver::{Cluster, Env, Handles, Shards};
use crate::ring::health::HealthReport;
use crate::ring::ids::NodeId;
use crate::ring::lineage::{AdmissionVerdict, LastSeenRun, LineageClaim, RunId, WalPosition};
use crate::ring::mux::MuxInput;
use crate::ring::replica::{Mutation, Replica};
use trilith_store::sorted::SortedMap;
use trilith_store::{Error, ErrorKind, Runtime, Storage};

/// The time that this node needs, after a start or an outage, to receive reports from all live members.
const WARM_UP_MS: u64 = 2_000;
/// If the old process is still reachable this long after a new process has claimed its node ID, the new process is a
/// duplicate, not a restart.
const MAX_OVERLAP_MS: u64 = 3_000;
/// The time within which a process on a copied data directory is detected. A process that has run longer, and that a
/// member still reaches, is therefore the original.
const COPY_DETECTION_MS: u64 = 10_000;

/// Tracks the last seen process of every other member, and whether the members admit this process.
pub struct Witness<S: Storage, R: Runtime> {
    env: Arc<Env<S, R>>,
    cluster: Arc<Cluster<S, R>>,
    shards: Arc<Shards<S, R>>,
    started_ms: u64,
    last_seen_runs: Mutex<SortedMap<NodeId, LastSeenRun>>,
    /// The time at which each duplicate process first connected, keyed by its random start token. A duplicate claims
    /// the node ID of a process that is still reachable.
    duplicates_first_seen_ms: Mutex<SortedMap<u64, u64>>,
    is_rolled_back: AtomicBool,
    /// Whether the replicas are durably marked as lossy, after a rollback.
    has_marked_replicas_lossy: Arc<AtomicBool>,
    fatal_verdict: OnceLock<AdmissionVerdict>,
}

impl<S: Storage, R: Runtime> Witness<S, R> {
    pub(super) fn new(handles: &Handles<S, R>) -> Self {
        Self {
            env: Arc::clone(&handles.env),
            cluster: Arc::clone(&handles.cluster),
            shards: Arc::clone(&handles.shards),
            started_ms: handles.env.now_ms(),
            last_seen_runs: Mutex::new(handles.env.options.health.last_seen_runs.clone()),
            duplicates_first_seen_ms: Mutex::default(),
            is_rolled_back: AtomicBool::new(false),
            has_marked_replicas_lossy: Arc::default(),
            fatal_verdict: OnceLock::new(),
        }
    }

    pub fn last_seen_runs(&self) -> SortedMap<NodeId, LastSeenRun> {
        let mut sightings = self.last_seen_runs.lock();
        if let Some(map) = self.cluster.map() {
            sightings.retain(|node, _| !map.removed.contains(node));
        }
        sightings.clone()
    }

    pub fn has_seen(&self, node: NodeId) -> bool {
        self.last_seen_runs.lock().contains_key(&node)
    }

    /// Records the WAL position in a report. Returns false for a delayed report from a superseded process.
    pub fn record_position(&self, from: NodeId, report: &HealthReport) -> bool {
        let HealthReport { run, position, .. } = *report;
        // The sender does not persist the history of starts on its data directory.
        if run.number == 0 {
            return true;
        }
        let mut sightings = self.last_seen_runs.lock();
        let seen = (sightings.entry(from)).or_insert(LastSeenRun { run, position });
        if seen.run == run {
            seen.position.written = seen.position.written.max(position.written);
            seen.position.synced = seen.position.synced.max(position.synced);
        }
        seen.run == run
    }

    pub fn claim(&self) -> LineageClaim {
        LineageClaim {
            lineage: self.env.options.health.lineage.clone(),
            has_marked_replicas_lossy: self.has_marked_replicas_lossy.load(SeqCst),
        }
    }

    /// Decides whether to admit a process that connected from `address`, and if so records it as the member's current
    /// process.
    pub fn verify(&self, node: NodeId, address: &str, claim: &LineageClaim) -> AdmissionVerdict {
        let map = self.cluster.map();
        if (map.as_ref()).is_some_and(|map| map.replacements.replaced.contains_key(&node)) {
            return AdmissionVerdict::Replaced;
        }
        let (run, mut sightings) = (claim.lineage.current(), self.last_seen_runs.lock());
        let position = WalPosition::default();
        let first_seen = LastSeenRun { run, position };
        // Record the first process seen now, so that a delayed report cannot register an earlier process as the current
        // one.
        if run.number != 0 {
            sightings.entry(node).or_insert(first_seen);
        }
        let Some(seen) = sightings.get_mut(&node).filter(|seen| seen.run != run) else {
            return AdmissionVerdict::Admitted;
        };
        let member = map.as_ref().and_then(|map| map.members.get(&node));
        let verdict = match member.map(|member| member.address.as_str()) {
            _ if self.env.has_mutation(Mutation::AdmitCopies) => AdmissionVerdict::Admitted,
            // A removed node must be admitted so that it can be notified of its removal.
            None if map.is_some() => AdmissionVerdict::Admitted,
            // Without the member's address, a rollback cannot be distinguished from a copied data directory.
            None if !claim.lineage.descends_from(seen) => AdmissionVerdict::Undecided,
            known => self.verify_successor(node, seen, claim, known.unwrap_or(address), address),
        };
        if verdict == AdmissionVerdict::Admitted {
            *seen = first_seen;
            self.cluster.record_restart(node);
        }
        verdict
    }

    /// Decides whether to admit a process that differs from the recorded one. `map_address` is the member's address in the
    /// cluster map.
    fn verify_successor(
        &self,
        node: NodeId,
        seen: &LastSeenRun,
        claim: &LineageClaim,
        map_address: &str,
        address: &str,
    ) -> AdmissionVerdict {
        let (now_ms, reports) = (self.env.now_ms(), self.cluster.reports());
        let run = claim.lineage.current();
        let is_reached = |run: RunId| {
            let reaches = |report: &Arc<HealthReport>| report.reaches.contains(&(node, run.token));
            reports.get(&node).is_some_and(|report| report.run == run)
                || reports.values().any(reaches)
        };
        let since_ms = now_ms.saturating_sub(WARM_UP_MS);
        let is_warmed_up =
            self.started_ms <= since_ms && !self.env.outages.was_suspended_since(since_ms, now_ms);
        if is_reached(seen.run) {
            let mut duplicates_first_seen_ms = self.duplicates_first_seen_ms.lock();
            duplicates_first_seen_ms
                .retain(|_, first_ms| now_ms < *first_ms + 10 * COPY_DETECTION_MS);
            let first_ms = *duplicates_first_seen_ms.entry(run.token).or_insert(now_ms);
            match now_ms >= first_ms + MAX_OVERLAP_MS + self.cluster.timeout_extension_ms() {
                true => AdmissionVerdict::Duplicate(map_address.to_owned()),
                false => AdmissionVerdict::Undecided,
            }
        } else if address != map_address && !is_warmed_up {
            AdmissionVerdict::Undecided
        } else if claim.lineage.descends_from(seen) || is_reached(run) && address != map_address {
            // This node may have missed the repair of a rollback, after which another member admitted the process.
            AdmissionVerdict::Admitted
        } else if address != map_address {
            AdmissionVerdict::Copy(map_address.to_owned())
        } else if claim.has_marked_replicas_lossy {
            AdmissionVerdict::Admitted
        } else {
            AdmissionVerdict::RolledBack
        }
    }

    /// Acts on the verdict of a member that this node has admitted. Returns whether this call has marked the local
    /// replicas as lossy.
    pub fn on_verdict(&self, witness: NodeId, verdict: AdmissionVerdict) -> bool {
        match verdict {
            AdmissionVerdict::Admitted | AdmissionVerdict::Undecided => false,
            AdmissionVerdict::RolledBack if !self.is_sole_voter() => {
                self.mark_replicas_lossy(witness)
            }
            // The sender has admitted a copy of this data directory, which the other members are about to expel.
            AdmissionVerdict::Copy(_) | AdmissionVerdict::Duplicate(_)
                if self.is_recognized_by_peers() =>
            {
                false
            }
            verdict => {
                self.stop_with_verdict(verdict);
                false
            }
        }
    }

    /// Whether a local replica would elect itself although its range may have gained other voters in the rolled-back
    /// history. Marking the replica as lossy does not prevent the election, and the replica would write a divergent log
    /// in terms that the other voters have already used.
    fn is_sole_voter(&self) -> bool {
        let is_only_voter = |replica: &Replica| {
            let configuration = replica.configuration();
            configuration.is_voter(self.env.id)
                && configuration.is_unanimous(|voter| voter.node == self.env.id)
        };
        // Check only before the rollback is recorded: a replica may legitimately become the sole voter afterwards.
        !self.is_rolled_back()
            && (self.cluster.map()).is_none_or(|map| map.quorum.replica_count() > 1)
            && !self.shards.select(&is_only_voter).is_empty()
    }

    fn is_recognized_by_peers(&self) -> bool {
        let me = (self.env.id, self.env.options.health.lineage.current().token);
        self.env.now_ms() >= self.started_ms + COPY_DETECTION_MS
            && (self.cluster.reports().values()).any(|report| report.reaches.contains(&me))
    }

    fn mark_replicas_lossy(&self, witness: NodeId) -> bool {
        if self.is_rolled_back.swap(true, SeqCst) {
            return false;
        }
        tracing::warn!(
            witness = %format_args!("{witness:016x}"),
            "this data directory is an older copy, such as a restored snapshot, and lacks writes that the node has \
             acknowledged; its replicas do not count towards quorums until they have caught up"
        );
        (self.shards).step_each(|shard, now| shard.step(now, MuxInput::RolledBack));
        // A peer discards its record of the rollback when it admits this process, so the replicas' lossy flags must be
        // durable by then.
        let (store, has_marked_replicas_lossy) = (
            self.env.store.clone(),
            Arc::clone(&self.has_marked_replicas_lossy),
        );
        self.env.spawn(async move {
            has_marked_replicas_lossy.store(store.ranges().sync_log().await.is_ok(), SeqCst);
        });
        true
    }

    pub fn is_rolled_back(&self) -> bool {
        self.is_rolled_back.load(SeqCst)
    }

    /// Stops the node if the cluster map lists it as replaced, before any leader can have its replicas destroyed.
    pub fn stop_if_replaced(&self) {
        let view = self.cluster.view();
        if (view.map.as_ref()).is_some_and(|map| map.replacements.replaced.contains_key(&view.me)) {
            self.stop_with_verdict(AdmissionVerdict::Replaced);
        }
    }

    fn stop_with_verdict(&self, verdict: AdmissionVerdict) {
        if self.fatal_verdict.set(verdict).is_ok() {
            let detail = "the other members do not admit this data directory";
            let error = Error::new(ErrorKind::Invalid, "joining the cluster", detail);
            self.shards.stop(error);
        }
    }

    pub fn fatal_verdict(&self) -> Option<&AdmissionVerdict> {
        self.fatal_verdict.get()
    }
}
