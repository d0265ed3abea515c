//! Checks the replication protocol's safety invariants, independently of clients: one leader per term, matching logs, and
//! identical applied state.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::corruption::CorruptionTracker;
use super::digest::hash_reply;
use trilith_cluster::ring::effect::{HardState, Outcome, Record};
use trilith_cluster::ring::entry::{Content, Entry, EntryExt as _};
use trilith_cluster::ring::mux::{Packet, PeerMessage};
use trilith_cluster::ring::replica::RecoveredReplica;
use trilith_cluster::ring::trace::Event;
use trilith_cluster::ring::{Index, LogId, NodeId, RangeId, RequestId, Term};
use trilith_redis::command::{Reply, is_clock_step_back};
use trilith_store::sorted::SortedMap;

/// The maximum number of entries that are tracked per range.
const MAX_ENTRIES: usize = 20_000;
/// The maximum number of violations that are recorded. Further ones add no information.
const MAX_VIOLATIONS: usize = 20;

/// The invariant checker, which observes all replicas and collects the run's violations.
#[derive(Default)]
pub(super) struct Invariants {
    /// Whether the run guarantees that acknowledged writes survive.
    has_guarantees: bool,
    now_ms: u64,
    violations: Vec<String>,
    ranges: SortedMap<RangeId, RangeHistory>,
    /// The range of each forwarded write, by forwarding node and request ID.
    forwarded: SortedMap<(NodeId, RequestId), RangeId>,
    /// The number of elections decided by votes of lossy replicas, which may have lost entries.
    pub(super) lossy_elections: u64,
    pub(super) elections: u64,
    pub(super) snapshots: u64,
    /// The number of ranges that an operator recovered from a single replica.
    pub(super) recovered: u64,
    /// The number of divergent replicas that the scrubber detected.
    pub(super) mismatches: u64,
    pub(super) corruption: CorruptionTracker,
}

#[derive(Default)]
struct RangeHistory {
    leaders: SortedMap<Term, NodeId>,
    /// For each entry that was ever appended to a log, the previous entry's term and the entry's hash.
    entries: BTreeMap<LogKey, (Term, u64)>,
    /// For each applied entry, the chained hash of all entries up to it, and the hash of its reply. The chained hash is
    /// zero if unknown: the simulator does not see the entries that a sole voter replays from its log.
    applied: BTreeMap<LogKey, (u64, u64)>,
    committed: LogId,
    replicas: SortedMap<NodeId, ReplicaState>,
}

/// A log ID that sorts by index first.
type LogKey = (Index, Term);

#[derive(Default)]
struct ReplicaState {
    /// The last entry that was appended, if it is known.
    last: Option<LogId>,
    /// The timestamp of the last appended entry.
    last_time_ms: u64,
    commit: Index,
    hard_state: HardState,
    /// The hard states that are not yet durable, each with the sequence number of the append that writes it.
    pending: Vec<(u64, HardState)>,
    durable: HardState,
    /// Entries that are being applied.
    applying: VecDeque<Arc<Entry>>,
    /// The last applied entry.
    applied: LogId,
    /// The chained hash of all entries up to `applied`; zero if unknown.
    chain: u64,
}

fn log_key(id: LogId) -> LogKey {
    (id.index, id.term)
}

fn hash_of(entry: &Entry) -> u64 {
    let seed = entry.time_ms ^ entry.seed.rotate_left(17);
    match &entry.content {
        Content::NoOp => xxh3_64_with_seed(b"", seed),
        Content::Command(payload) => xxh3_64_with_seed(payload, seed),
        Content::Configuration(encoded) => xxh3_64_with_seed(encoded, !seed),
    }
}

impl Invariants {
    pub(super) fn new(has_guarantees: bool) -> Self {
        Self {
            has_guarantees,
            ..Self::default()
        }
    }

    pub(super) fn add_violation(&mut self, violation: String) {
        let now_ms = self.now_ms;
        if self.violations.len() < MAX_VIOLATIONS {
            self.violations.push(format!("at {now_ms} ms: {violation}"));
        }
    }

    pub(super) fn add_violations(&mut self, violations: Vec<String>) {
        for violation in violations {
            self.add_violation(violation);
        }
    }

    pub(super) fn violations(&self) -> &[String] {
        &self.violations
    }

    pub(super) fn set_now(&mut self, now_ms: u64) {
        self.now_ms = now_ms;
    }

    /// Checks and records a replica's event. `term_at` returns the term of an entry that the replica still has.
    pub(super) fn on_event(
        &mut self,
        node: NodeId,
        range: RangeId,
        event: &Event,
        term_at: impl FnOnce(Index) -> Option<Term>,
    ) {
        let is_explained = self.corruption.on_event(node, range, event);
        match *event {
            Event::Recovered { .. } => self.recovered += 1,
            Event::Mismatch { node, at } => {
                self.mismatches += 1;
                if !is_explained {
                    let violation = format!("range {range}: replica on {node} diverged at {at}");
                    self.add_violation(violation);
                }
            }
            Event::ScrubInconclusive { at } if !is_explained => {
                self.add_violation(format!("range {range}: the replicas diverged at {at}"));
            }
            _ => {}
        }
        let has_guarantees = self.has_guarantees;
        let history = self.ranges.entry(range).or_default();
        match *event {
            Event::Elected {
                term,
                last,
                by_lossy_votes,
            } => {
                self.elections += 1;
                self.lossy_elections += u64::from(by_lossy_votes);
                let first = *history.leaders.entry(term).or_insert(node);
                let committed = history.committed;
                if first != node {
                    self.add_violation(format!(
                        "range {range} has two leaders in term {term}: {first} and {node}"
                    ));
                }
                let has_committed = committed.index <= last.index
                    && term_at(committed.index).is_none_or(|term| term == committed.term);
                if has_guarantees && !has_committed && committed.term < term {
                    self.add_violation(format!(
                        "range {range}: {node} was elected in term {term} with last entry {last}, but lacks \
                         committed entry {committed}"
                    ));
                }
            }
            Event::Committed { upto } => {
                let replica = history.replicas.entry(node).or_default();
                let before = std::mem::replace(&mut replica.commit, upto.index);
                history.committed = history.committed.max(upto);
                if has_guarantees && before > upto.index {
                    self.add_violation(format!(
                        "range {range}: commit index of {node} decreased from {before} to {upto}"
                    ));
                }
            }
            // A replica cannot check this itself: only the simulator knows whether the run's faults may lose commits.
            #[cfg(not(target_os = "unknown"))]
            Event::Truncated { from } => {
                let replica = history.replicas.get(&node);
                let commit = replica.map_or(0, |replica| replica.commit);
                if has_guarantees && from <= commit {
                    self.add_violation(format!(
                        "range {range}: {node} truncated its log from {from}, but had committed up to {commit}"
                    ));
                }
            }
            Event::SnapshotInstalled { at } => {
                self.snapshots += 1;
                let chain = chain_at(&history.applied, at);
                let replica = history.replicas.entry(node).or_default();
                replica.commit = at.index;
                replica.last = Some(at);
                replica.last_time_ms = 0;
                (replica.applied, replica.chain) = (at, chain);
            }
            _ => {}
        }
    }

    fn replica(&mut self, node: NodeId, range: RangeId) -> &mut ReplicaState {
        let history = self.ranges.entry(range).or_default();
        history.replicas.entry(node).or_default()
    }

    /// Records entries that a replica is about to apply.
    pub(super) fn on_apply(&mut self, node: NodeId, range: RangeId, entries: Vec<Arc<Entry>>) {
        self.replica(node, range).applying.extend(entries);
    }

    /// Checks and records what a replica has appended to its log.
    pub(super) fn on_append(
        &mut self,
        node: NodeId,
        range: RangeId,
        append: u64,
        records: &[Record],
    ) {
        let history = self.ranges.entry(range).or_default();
        let replica = history.replicas.entry(node).or_default();
        let mut violations = Vec::new();
        for record in records {
            match record {
                Record::Entry(entry) => {
                    let id = entry.id();
                    let previous = replica.last.filter(|last| last.index + 1 == entry.index);
                    replica.last = Some(id);
                    let previous_ms = std::mem::replace(&mut replica.last_time_ms, entry.time_ms);
                    let Some(previous) = previous else {
                        continue;
                    };
                    if entry.time_ms < previous_ms && !is_clock_step_back(entry.payload()) {
                        violations.push(format!(
                            "range {range}: timestamp decreases in the log of {node} at entry {id}"
                        ));
                    }
                    let actual = (previous.term, hash_of(entry));
                    let expected = *history.entries.entry(log_key(id)).or_insert(actual);
                    if expected != actual {
                        violations.push(format!(
                            "range {range}: entry {id} on {node} differs from other replicas"
                        ));
                    }
                }
                Record::Truncate(from) => {
                    replica.last = replica.last.filter(|last| last.index < *from)
                }
                Record::HardState(state) => {
                    let old = std::mem::replace(&mut replica.hard_state, *state);
                    replica.pending.push((append, *state));
                    if is_regression(old, *state) {
                        violations.push(format!(
                            "range {range}: hard state of {node} regressed from {old:?} to {state:?}"
                        ));
                    }
                }
            }
        }
        while history.entries.len() > MAX_ENTRIES {
            history.entries.pop_first();
        }
        self.add_violations(violations);
    }

    /// Records that the appends up to `append` are durable.
    pub(super) fn on_durable(&mut self, node: NodeId, range: RangeId, append: u64) {
        let replica = self.replica(node, range);
        while replica.pending.first().is_some_and(|&(at, _)| at <= append) {
            replica.durable = replica.pending.remove(0).1;
        }
    }

    /// Checks and records the state that a replica recovered from its store.
    pub(super) fn on_recovery(&mut self, recovered: &RecoveredReplica) {
        let (node, range) = (recovered.me.node, recovered.range);
        let history = self.ranges.entry(range).or_default();
        let chain = chain_at(&history.applied, recovered.applied);
        let replica = history.replicas.entry(node).or_default();
        let (durable, recovered_state) = (replica.durable, recovered.state);
        let last = recovered.entries.last();
        *replica = ReplicaState {
            last: Some(last.map_or(recovered.base, |entry| entry.id())),
            hard_state: recovered_state,
            durable: recovered_state,
            applied: recovered.applied,
            chain,
            ..ReplicaState::default()
        };
        if !recovered_state.may_have_lost_entries && is_regression(durable, recovered_state) {
            self.add_violation(format!(
                "range {range}: {node} persisted {durable:?} but recovered {recovered_state:?}"
            ));
        }
    }

    /// Resets the tracked state of a replica that was removed or is being recreated.
    pub(super) fn reset_replica(&mut self, node: NodeId, range: RangeId) {
        self.corruption.on_replica_destroyed(node, range);
        *self.replica(node, range) = ReplicaState {
            last: Some(LogId::default()),
            ..ReplicaState::default()
        };
    }

    /// Discards a node's tracked replicas, because its disk was replaced by an older copy.
    pub(super) fn on_rollback(&mut self, node: NodeId) {
        for history in self.ranges.values_mut() {
            history.replicas.remove(&node);
        }
    }

    /// Checks and records the entries that a replica has applied.
    pub(super) fn on_applied(
        &mut self,
        node: NodeId,
        range: RangeId,
        upto: LogId,
        replies: &[(Index, Reply)],
    ) {
        let has_guarantees = self.has_guarantees;
        let history = self.ranges.entry(range).or_default();
        let replica = history.replicas.entry(node).or_default();
        let mut replies = replies.iter().peekable();
        let mut violations = Vec::new();
        let is_applied = |entry: &mut Arc<Entry>| entry.index <= upto.index;
        while let Some(entry) = replica.applying.pop_front_if(is_applied) {
            let id = entry.id();
            if replica.applied.index + 1 != id.index {
                // A gap makes the hash unknown. Entries on the `Solo` path bypass the replica, and are not reported.
                replica.chain = 0;
            }
            let seed = replica.chain ^ id.term.rotate_left(32) ^ id.index;
            let chain = match replica.chain != 0 || id.index == 1 {
                true => xxh3_64_with_seed(&hash_of(&entry).to_le_bytes(), seed) | 1,
                false => 0,
            };
            let reply = replies.next_if(|(index, _)| *index == id.index);
            // Zero stands for no reply.
            let reply = reply.map_or(0, |(_, reply)| hash_reply(reply) | 1);
            let expected = history.applied.entry(log_key(id)).or_insert((chain, reply));
            if expected.0 == 0 {
                expected.0 = chain;
            }
            (replica.applied, replica.chain) = (id, if chain == 0 { expected.0 } else { chain });
            if *expected != (replica.chain, reply) {
                violations.push(format!(
                    "range {range}: state or reply of {node} differs from other replicas after applying {id}"
                ));
            }
            let at_index = history.applied.range((id.index, 0)..=(id.index, Term::MAX));
            if has_guarantees && at_index.count() > 1 {
                violations.push(format!(
                    "range {range}: {node} applied {id}, but other replicas applied a different entry at that index"
                ));
            }
        }
        while history.applied.len() > MAX_ENTRIES {
            history.applied.pop_first();
        }
        self.add_violations(violations);
    }

    /// Checks that a forwarded write has been applied before the leader acknowledges it.
    pub(super) fn on_packet(&mut self, packet: &Packet) {
        for message in &packet.messages {
            match message {
                PeerMessage::Request(forwarded)
                | PeerMessage::RequestInTerm { forwarded, .. }
                | PeerMessage::RequestWithDeadline { forwarded, .. } => {
                    let sender = (packet.from, forwarded.request);
                    self.forwarded.insert(sender, forwarded.range);
                }
                PeerMessage::Response { request, outcome } => {
                    let Some(range) = self.forwarded.remove(&(packet.to, *request)) else {
                        continue;
                    };
                    match outcome {
                        Outcome::Done { at, .. } => self.check_acknowledged(range, *at),
                        Outcome::Batch { replies, first, .. } => {
                            let index = first.index + replies.len() as u64 - 1;
                            self.check_acknowledged(range, LogId { index, ..*first });
                        }
                        _ => {}
                    }
                }
                _ => {}
            }
        }
    }

    fn check_acknowledged(&mut self, range: RangeId, at: LogId) {
        let history = self.ranges.entry(range).or_default();
        let is_applied = history.applied.contains_key(&log_key(at));
        let oldest = history.applied.first_key_value();
        let is_trimmed = oldest.is_some_and(|(oldest, _)| *oldest > log_key(at));
        if !is_applied && !is_trimmed {
            self.add_violation(format!(
                "range {range}: entry {at} was acknowledged but never applied"
            ));
        }
    }
}

/// Returns the chained hash of all entries up to `at`, or zero if it is unknown.
fn chain_at(applied: &BTreeMap<LogKey, (u64, u64)>, at: LogId) -> u64 {
    applied.get(&log_key(at)).map_or(0, |&(chain, _)| chain)
}

fn is_regression(old: HardState, new: HardState) -> bool {
    let changes_vote = old.term == new.term && old.vote.is_some() && old.vote != new.vote;
    new.term < old.term || changes_vote
}
