//! What must hold at every moment, whatever clients see: one leader a term, logs that agree, and equal applied state.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::digest::hash_reply;
use super::rot::Rot;
use trilith_cluster::ring::effect::{HardState, Outcome, Record};
use trilith_cluster::ring::entry::{Content, Entry, EntryExt as _};
use trilith_cluster::ring::mux::{Packet, PeerMessage};
use trilith_cluster::ring::replica::RecoveredReplica;
use trilith_cluster::ring::trace::Event;
use trilith_cluster::ring::{Index, LogId, NodeId, RangeId, RequestId, Term};
use trilith_redis::command::{Reply, is_clock_step_back};
use trilith_store::sorted::SortedMap;

/// Entries that are kept of each range.
const MAX_ENTRIES: usize = 20_000;
/// Violations that are kept: more say nothing new.
const MAX_VIOLATIONS: usize = 20;

/// See the module.
#[derive(Default)]
pub(super) struct Invariants {
    promises: bool,
    now_ms: u64,
    violations: Vec<String>,
    ranges: SortedMap<RangeId, Facts>,
    /// The range of each forwarded write, by forwarding node and request.
    forwarded: SortedMap<(NodeId, RequestId), RangeId>,
    /// Elections decided by votes of replicas that may have forgotten entries.
    pub(super) by_flagged: u64,
    pub(super) elections: u64,
    pub(super) snapshots: u64,
    /// Ranges that an operator recovered from one replica.
    pub(super) recovered: u64,
    /// Replicas that the scrubber has found to differ.
    pub(super) mismatches: u64,
    /// Replicas whose state was changed by a fault.
    pub(super) rot: Rot,
}

/// What is known of a range.
#[derive(Default)]
struct Facts {
    leaders: SortedMap<Term, NodeId>,
    /// Entries that some log has held: the term of the one before, and a hash.
    entries: BTreeMap<LogKey, (Term, u64)>,
    /// Entries that were applied: the hash of everything up to there, and of the reply. The first is zero while unknown:
    /// a sole voter replays its log unobserved.
    applied: BTreeMap<LogKey, (u64, u64)>,
    committed: LogId,
    copies: SortedMap<NodeId, Copy>,
}

/// Ordered by index first.
type LogKey = (Index, Term);

/// What is known of a replica.
#[derive(Default)]
struct Copy {
    /// The last entry that was appended, if it is known.
    last: Option<LogId>,
    /// The time in that entry.
    last_time_ms: u64,
    commit: Index,
    state: HardState,
    /// Hard states that are not durable yet, by their append.
    pending: Vec<(u64, HardState)>,
    durable: HardState,
    /// Entries that are being applied.
    applying: VecDeque<Arc<Entry>>,
    /// The last entry applied, and a hash of everything up to it.
    applied: LogId,
    chain: u64,
}

fn key(id: LogId) -> LogKey {
    (id.index, id.term)
}

fn hash_of(entry: &Entry) -> u64 {
    let seed = entry.time_ms ^ entry.seed.rotate_left(17);
    match &entry.content {
        Content::Empty => xxh3_64_with_seed(b"", seed),
        Content::Command(payload) => xxh3_64_with_seed(payload, seed),
        Content::Configuration(encoded) => xxh3_64_with_seed(encoded, !seed),
    }
}

impl Invariants {
    pub(super) fn new(promises: bool) -> Self {
        Self {
            promises,
            ..Self::default()
        }
    }

    pub(super) fn violate(&mut self, what: String) {
        if self.violations.len() < MAX_VIOLATIONS {
            self.violations
                .push(format!("at {} ms: {what}", self.now_ms));
        }
    }

    pub(super) fn violations(&self) -> &[String] {
        &self.violations
    }

    pub(super) fn set_now(&mut self, now_ms: u64) {
        self.now_ms = now_ms;
    }

    /// Records an event. `term_at` gives the term of an entry that the replica still has.
    pub(super) fn saw(
        &mut self,
        node: NodeId,
        range: RangeId,
        event: &Event,
        term_at: impl FnOnce(Index) -> Option<Term>,
    ) {
        let is_explained = self.rot.saw(node, range, event);
        match *event {
            Event::Recovered { .. } => self.recovered += 1,
            Event::Mismatch { node, at } => {
                self.mismatches += 1;
                if !is_explained {
                    self.violate(format!("range {range}: replica on {node} diverged at {at}"));
                }
            }
            Event::Undecided { at } if !is_explained => {
                self.violate(format!("range {range}: the replicas diverged at {at}"));
            }
            _ => {}
        }
        let promises = self.promises;
        let facts = self.ranges.entry(range).or_default();
        match *event {
            Event::Elected {
                term,
                last,
                by_flagged,
            } => {
                self.elections += 1;
                self.by_flagged += u64::from(by_flagged);
                let first = *facts.leaders.entry(term).or_insert(node);
                let committed = facts.committed;
                if first != node {
                    self.violate(format!(
                        "range {range} has two leaders in term {term}: {first} and {node}"
                    ));
                }
                let knows = committed.index <= last.index
                    && term_at(committed.index).is_none_or(|term| term == committed.term);
                if promises && !knows && committed.term < term {
                    self.violate(format!(
                        "range {range}: {node} was elected in term {term} with last entry {last}, but lacks \
                         committed entry {committed}"
                    ));
                }
            }
            Event::Committed { upto } => {
                let copy = facts.copies.entry(node).or_default();
                let before = std::mem::replace(&mut copy.commit, upto.index);
                if upto > facts.committed {
                    facts.committed = upto;
                }
                if promises && before > upto.index {
                    self.violate(format!(
                        "range {range}: commit index of {node} decreased from {before} to {upto}"
                    ));
                }
            }
            // A replica cannot check this itself: it does not know whether the run's faults may lose commits.
            #[cfg(not(target_os = "unknown"))]
            Event::Truncated { from } => {
                let commit = facts.copies.get(&node).map_or(0, |copy| copy.commit);
                if promises && from <= commit {
                    self.violate(format!(
                        "range {range}: {node} truncated its log from {from}, but had committed up to {commit}"
                    ));
                }
            }
            Event::SnapshotInstalled { at } => {
                self.snapshots += 1;
                let chain = chain_at(&facts.applied, at);
                let copy = facts.copies.entry(node).or_default();
                copy.commit = at.index;
                copy.last = Some(at);
                copy.last_time_ms = 0;
                (copy.applied, copy.chain) = (at, chain);
            }
            _ => {}
        }
    }

    /// Records entries that a replica is about to apply.
    pub(super) fn applies(&mut self, node: NodeId, range: RangeId, entries: Vec<Arc<Entry>>) {
        let facts = self.ranges.entry(range).or_default();
        let copy = facts.copies.entry(node).or_default();
        copy.applying.extend(entries);
    }

    /// Records what was handed to a log.
    pub(super) fn appended(
        &mut self,
        node: NodeId,
        range: RangeId,
        append: u64,
        records: &[Record],
    ) {
        let facts = self.ranges.entry(range).or_default();
        let copy = facts.copies.entry(node).or_default();
        let mut wrong = Vec::new();
        for record in records {
            match record {
                Record::Entry(entry) => {
                    let before = copy.last.filter(|last| last.index + 1 == entry.index);
                    copy.last = Some(entry.id());
                    let before_ms = std::mem::replace(&mut copy.last_time_ms, entry.time_ms);
                    let Some(before) = before else {
                        continue;
                    };
                    if entry.time_ms < before_ms && !is_clock_step_back(entry.payload()) {
                        wrong.push(format!(
                            "range {range}: timestamp decreases in the log of {node} at entry {}",
                            entry.id()
                        ));
                    }
                    let seen = (before.term, hash_of(entry));
                    let known = *facts.entries.entry(key(entry.id())).or_insert(seen);
                    if known != seen {
                        wrong.push(format!(
                            "range {range}: entry {} on {node} differs from other replicas",
                            entry.id()
                        ));
                    }
                }
                Record::Truncate(from) => copy.last = copy.last.filter(|last| last.index < *from),
                Record::HardState(state) => {
                    let old = std::mem::replace(&mut copy.state, *state);
                    copy.pending.push((append, *state));
                    if goes_back(old, *state) {
                        wrong.push(format!(
                            "range {range}: hard state of {node} regressed from {old:?} to {state:?}"
                        ));
                    }
                }
            }
        }
        while facts.entries.len() > MAX_ENTRIES {
            facts.entries.pop_first();
        }
        wrong.into_iter().for_each(|what| self.violate(what));
    }

    /// Records that appends are durable.
    pub(super) fn settled(&mut self, node: NodeId, range: RangeId, append: u64) {
        let facts = self.ranges.entry(range).or_default();
        let copy = facts.copies.entry(node).or_default();
        while copy.pending.first().is_some_and(|&(at, _)| at <= append) {
            copy.durable = copy.pending.remove(0).1;
        }
    }

    /// Records a replica as its store has found it.
    pub(super) fn restored(&mut self, recovered: &RecoveredReplica) {
        let (node, range) = (recovered.me.node, recovered.range);
        let facts = self.ranges.entry(range).or_default();
        let chain = chain_at(&facts.applied, recovered.applied);
        let copy = facts.copies.entry(node).or_default();
        let (durable, found) = (copy.durable, recovered.state);
        *copy = Copy {
            last: recovered
                .entries
                .last()
                .map(|entry| entry.id())
                .or(Some(recovered.base)),
            state: found,
            durable: found,
            applied: recovered.applied,
            chain,
            ..Copy::default()
        };
        if !found.flagged && goes_back(durable, found) {
            self.violate(format!(
                "range {range}: {node} persisted {durable:?} but recovered {found:?}"
            ));
        }
    }

    /// Forgets a replica that is gone, or begins anew.
    pub(super) fn forget(&mut self, node: NodeId, range: RangeId) {
        self.rot.undo(node, range);
        let facts = self.ranges.entry(range).or_default();
        facts.copies.remove(&node);
        facts.copies.entry(node).or_default().last = Some(LogId::default());
    }

    /// Forgets what a node has made durable, as its disk was replaced by an older copy.
    pub(super) fn roll_back(&mut self, node: NodeId) {
        for facts in self.ranges.values_mut() {
            facts.copies.remove(&node);
        }
    }

    /// Records that a replica has applied entries.
    pub(super) fn applied(
        &mut self,
        node: NodeId,
        range: RangeId,
        upto: LogId,
        replies: &[(Index, Reply)],
    ) {
        let promises = self.promises;
        let facts = self.ranges.entry(range).or_default();
        let copy = facts.copies.entry(node).or_default();
        let mut replies = replies.iter().peekable();
        let mut wrong = Vec::new();
        while let Some(entry) = copy
            .applying
            .pop_front_if(|entry| entry.index <= upto.index)
        {
            let id = entry.id();
            if copy.applied.index + 1 != id.index {
                // Entries that the driver applies on the local path are not seen here.
                copy.chain = 0;
            }
            let seed = copy.chain ^ id.term.rotate_left(32) ^ id.index;
            let chain = match copy.chain != 0 || id.index == 1 {
                true => xxh3_64_with_seed(&hash_of(&entry).to_le_bytes(), seed) | 1,
                false => 0,
            };
            let reply = replies.next_if(|(index, _)| *index == id.index);
            // Zero stands for no reply.
            let reply = reply.map_or(0, |(_, reply)| hash_reply(reply) | 1);
            let known = facts.applied.entry(key(id)).or_insert((chain, reply));
            if known.0 == 0 {
                known.0 = chain;
            }
            (copy.applied, copy.chain) = (id, if chain == 0 { known.0 } else { chain });
            if *known != (copy.chain, reply) {
                wrong.push(format!(
                    "range {range}: state or reply of {node} differs from other replicas after applying {id}"
                ));
            }
            let others = facts
                .applied
                .range((id.index, 0)..=(id.index, Term::MAX))
                .count();
            if promises && others > 1 {
                wrong.push(format!(
                    "range {range}: {node} applied {id}, but other replicas applied a different entry at that index"
                ));
            }
        }
        while facts.applied.len() > MAX_ENTRIES {
            facts.applied.pop_first();
        }
        wrong.into_iter().for_each(|what| self.violate(what));
    }

    /// Checks that a forwarded write has been applied before the leader acknowledges it.
    pub(super) fn sent(&mut self, packet: &Packet) {
        for message in &packet.messages {
            match message {
                PeerMessage::Request(asked)
                | PeerMessage::RequestInTerm {
                    forwarded: asked, ..
                }
                | PeerMessage::RequestWithDeadline {
                    forwarded: asked, ..
                } => {
                    let sender = (packet.from, asked.request);
                    self.forwarded.insert(sender, asked.range);
                }
                PeerMessage::Response { request, outcome } => {
                    let range = self.forwarded.remove(&(packet.to, *request));
                    match (range, outcome) {
                        (Some(range), Outcome::Done { at, .. }) => self.acknowledged(range, *at),
                        (Some(range), Outcome::Batch { replies, first, .. }) => {
                            let index = first.index + replies.len() as u64 - 1;
                            self.acknowledged(range, LogId { index, ..*first });
                        }
                        _ => {}
                    }
                }
                _ => {}
            }
        }
    }

    fn acknowledged(&mut self, range: RangeId, at: LogId) {
        let facts = self.ranges.entry(range).or_default();
        let is_applied = facts.applied.contains_key(&key(at));
        let is_old = facts
            .applied
            .first_key_value()
            .is_some_and(|(first, _)| *first > key(at));
        if !is_applied && !is_old {
            self.violate(format!(
                "range {range}: entry {at} was acknowledged but never applied"
            ));
        }
    }
}

/// The hash of everything applied up to an entry; zero if it is not known.
fn chain_at(applied: &BTreeMap<LogKey, (u64, u64)>, at: LogId) -> u64 {
    applied.get(&key(at)).map_or(0, |&(chain, _)| chain)
}

fn goes_back(old: HardState, new: HardState) -> bool {
    let changes_vote = old.term == new.term && old.vote.is_some() && old.vote != new.vote;
    new.term < old.term || changes_vote
}
