//! Judges the processes that connect to this node, and obeys the verdicts of others on this one (rule 18).

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

use crate::ring::driver::{Cluster, Env, Handles, Shards};
use crate::ring::health::HealthReport;
use crate::ring::ids::NodeId;
use crate::ring::lineage::{Claim, RunId, Sighting, Verdict, WalPosition};
use crate::ring::node::NodeInput;
use crate::ring::replica::{Mutation, Replica};
use trilith_store::sorted::SortedMap;
use trilith_store::{Error, ErrorKind, Runtime, Storage};

/// After a start or an outage, a witness needs this long to hear from the members that are up.
const SETTLE_MS: u64 = 2_000;
/// A process that is still reached this long after another one has claimed its place has not merely been restarted.
const OVERLAP_MS: u64 = 3_000;
/// A copy is found out within this time. An older process that a member still reaches is the original.
const ESTABLISHED_MS: u64 = 10_000;

/// The processes of the other members as this node has seen them, and its own standing with them.
pub struct Witness<S: Storage, R: Runtime> {
    env: Arc<Env<S, R>>,
    cluster: Arc<Cluster<S, R>>,
    shards: Arc<Shards<S, R>>,
    started_ms: u64,
    sightings: Mutex<SortedMap<NodeId, Sighting>>,
    /// When each process that overlaps with the one of record first connected, by its token.
    rivals: Mutex<SortedMap<u64, u64>>,
    is_rolled_back: AtomicBool,
    /// Whether the flags that follow from that are durable.
    is_flagged: Arc<AtomicBool>,
    expulsion: OnceLock<Verdict>,
}

impl<S: Storage, R: Runtime> Witness<S, R> {
    pub(super) fn new(handles: &Handles<S, R>) -> Self {
        Self {
            env: Arc::clone(&handles.env),
            cluster: Arc::clone(&handles.cluster),
            shards: Arc::clone(&handles.shards),
            started_ms: handles.env.now_ms(),
            sightings: Mutex::new(handles.env.options.health.sightings.clone()),
            rivals: Mutex::default(),
            is_rolled_back: AtomicBool::new(false),
            is_flagged: Arc::default(),
            expulsion: OnceLock::new(),
        }
    }

    pub fn sightings(&self) -> SortedMap<NodeId, Sighting> {
        let mut sightings = self.sightings.lock();
        if let Some(map) = self.cluster.map() {
            sightings.retain(|node, _| !map.removed.contains(node));
        }
        sightings.clone()
    }

    pub fn has_seen(&self, node: NodeId) -> bool {
        self.sightings.lock().contains_key(&node)
    }

    /// Records the position in a report. Returns false if it is a late one of a process that has been superseded.
    pub fn observe(&self, from: NodeId, report: &HealthReport) -> bool {
        let HealthReport { run, position, .. } = *report;
        // Its host keeps no lineage.
        if run.number == 0 {
            return true;
        }
        let mut sightings = self.sightings.lock();
        let seen = sightings.entry(from).or_insert(Sighting { run, position });
        if seen.run == run {
            seen.position.written = seen.position.written.max(position.written);
            seen.position.synced = seen.position.synced.max(position.synced);
        }
        seen.run == run
    }

    pub fn claim(&self) -> Claim {
        Claim {
            lineage: self.env.options.health.lineage.clone(),
            is_flagged: self.is_flagged.load(SeqCst),
        }
    }

    /// Judges a process that has connected from `address`. If it is admitted, it becomes the process of record.
    pub fn judge(&self, node: NodeId, address: &str, claim: &Claim) -> Verdict {
        let map = self.cluster.map();
        if (map.as_ref()).is_some_and(|map| map.replacements.replaced.contains_key(&node)) {
            return Verdict::Replaced;
        }
        let (run, mut sightings) = (claim.lineage.current(), self.sightings.lock());
        let position = WalPosition::default();
        // Otherwise a late report of an earlier process would make that one the process of record.
        if run.number != 0 {
            sightings.entry(node).or_insert(Sighting { run, position });
        }
        let Some(seen) = sightings.get_mut(&node).filter(|seen| seen.run != run) else {
            return Verdict::Admitted;
        };
        let member = map.as_ref().and_then(|map| map.members.get(&node));
        let verdict = match member.map(|member| &member.address) {
            _ if self.env.options.ring.breaks(Mutation::AdmitCopies) => Verdict::Admitted,
            // A removed node has to learn of its removal.
            None if map.is_some() => Verdict::Admitted,
            // Only the member's address tells a rollback from a copy.
            None if !claim.lineage.continues(seen) => Verdict::Undecided,
            home => self.judge_successor(node, seen, claim, home.map_or(address, |it| it), address),
        };
        if verdict == Verdict::Admitted {
            *seen = Sighting { run, position };
            self.cluster.note_restart(node);
        }
        verdict
    }

    /// Judges a process other than the one of record. `home` is the member's address in the map.
    fn judge_successor(
        &self,
        node: NodeId,
        seen: &Sighting,
        claim: &Claim,
        home: &str,
        address: &str,
    ) -> Verdict {
        let (now_ms, run, reports) = (
            self.env.now_ms(),
            claim.lineage.current(),
            self.cluster.reports(),
        );
        let is_reached = |run: RunId| {
            let reaches = |report: &Arc<HealthReport>| report.reaches.contains(&(node, run.token));
            reports.get(&node).is_some_and(|it| it.run == run) || reports.values().any(reaches)
        };
        let since_ms = now_ms.saturating_sub(SETTLE_MS);
        let is_settled =
            self.started_ms <= since_ms && !self.env.outages.was_suspended_since(since_ms, now_ms);
        if is_reached(seen.run) {
            let mut rivals = self.rivals.lock();
            rivals.retain(|_, first_ms| now_ms < *first_ms + 10 * ESTABLISHED_MS);
            let first_ms = *rivals.entry(run.token).or_insert(now_ms);
            match now_ms >= first_ms + OVERLAP_MS + self.cluster.slack_ms() {
                true => Verdict::Duplicate(home.to_owned()),
                false => Verdict::Undecided,
            }
        } else if address != home && !is_settled {
            Verdict::Undecided
        } else if claim.lineage.continues(seen) || is_reached(run) && address != home {
            // Another witness may have seen a rollback repaired that this one has missed.
            Verdict::Admitted
        } else if address != home {
            Verdict::Copy(home.to_owned())
        } else if claim.is_flagged {
            Verdict::Admitted
        } else {
            Verdict::RolledBack
        }
    }

    /// Acts on the verdict of a member that this node has admitted. Returns whether the replicas are flagged now.
    pub fn obey(&self, witness: NodeId, verdict: Verdict) -> bool {
        match verdict {
            Verdict::Admitted | Verdict::Undecided => false,
            Verdict::RolledBack if !self.has_sole_vote() => self.flag(witness),
            // That witness has admitted a copy, which the others are about to expel.
            Verdict::Copy(_) | Verdict::Duplicate(_) if self.is_established() => false,
            verdict => {
                self.expel(verdict);
                false
            }
        }
    }

    /// Whether a replica here would elect itself although its range may have gained other voters in the lost history. A flag
    /// does not prevent that, and it would write another log in terms that they have already used.
    fn has_sole_vote(&self) -> bool {
        let votes_alone = |replica: &Replica| {
            let configuration = replica.configuration();
            configuration.is_voter(self.env.id)
                && configuration.is_unanimous(|voter| voter.node == self.env.id)
        };
        // A replica that has been flagged may come to vote alone afterwards.
        !self.is_rolled_back()
            && (self.cluster.map()).is_none_or(|map| map.quorum.replicas() > 1)
            && !self.shards.select(&votes_alone).is_empty()
    }

    fn is_established(&self) -> bool {
        let me = (self.env.id, self.env.options.health.lineage.current().token);
        self.env.now_ms() >= self.started_ms + ESTABLISHED_MS
            && (self.cluster.reports().values()).any(|report| report.reaches.contains(&me))
    }

    fn flag(&self, witness: NodeId) -> bool {
        if self.is_rolled_back.swap(true, SeqCst) {
            return false;
        }
        tracing::warn!(
            witness = %format_args!("{witness:016x}"),
            "this data directory is an older copy, such as a restored snapshot, and lacks writes that the node has \
             acknowledged; its replicas do not count towards quorums until they have caught up"
        );
        (self.shards).step_each(|shard, now| shard.step(now, NodeInput::RolledBack));
        // A witness forgets the rollback when it admits this process, so the flags have to survive a crash by then.
        let (store, is_flagged) = (self.env.store.clone(), Arc::clone(&self.is_flagged));
        self.env.spawn(async move {
            is_flagged.store(store.ranges().sync_log().await.is_ok(), SeqCst);
        });
        true
    }

    pub fn is_rolled_back(&self) -> bool {
        self.is_rolled_back.load(SeqCst)
    }

    /// Stops the node if the map says that it was replaced, before any leader can have its replicas destroyed.
    pub fn check_map(&self) {
        let view = self.cluster.view();
        if (view.map.as_ref()).is_some_and(|map| map.replacements.replaced.contains_key(&view.me)) {
            self.expel(Verdict::Replaced);
        }
    }

    fn expel(&self, verdict: Verdict) {
        if self.expulsion.set(verdict).is_ok() {
            let detail = "the other members do not admit this data directory";
            (self.shards).stop(Error::new(
                ErrorKind::Invalid,
                "joining the cluster",
                detail,
            ));
        }
    }

    pub fn expulsion(&self) -> Option<&Verdict> {
        self.expulsion.get()
    }
}
