//! Safety properties that must hold after every step, under any schedule.
//!
//! Each violation message starts with the name of its check. Checks that rely on an acknowledged write surviving its leader
//! run only with quorums that guarantee it, and not after an election by replicas that may have lost entries (rule 9).

use std::collections::{BTreeMap, BTreeSet};

use super::machine::{State, WriteId, fingerprint, write_id_of};
use crate::ring::effect::HardState;
use crate::ring::entry::{Entry, EntryExt as _};
use crate::ring::ids::{Index, LogId, NodeId, Term};
use crate::ring::membership::{Configuration, Member};
use crate::ring::quorum::Quorum;
use crate::ring::replica::RecoveredReplica;
use trilith_redis::command::Reply;

/// A map that iterates in the same order in every run.
type HashMap<K, V> = hashbrown::HashMap<K, V, foldhash::fast::FixedState>;

/// The checker's model of one replica's log, built from the records that the replica passes to storage.
#[derive(Clone, Debug, Default)]
pub(super) struct ShadowLog {
    /// The entry that precedes `entries`.
    base: LogId,
    entries: Vec<(LogId, u64)>,
    /// The highest commit index checked so far.
    commit: Index,
    leader_term: Option<Term>,
    state: HardState,
}

impl ShadowLog {
    pub(super) fn recovered(replica: &RecoveredReplica) -> Self {
        let entries = replica.entries.iter();
        Self {
            base: replica.base,
            entries: entries.map(|entry| (entry.id(), entry.time_ms)).collect(),
            commit: replica.applied.index,
            leader_term: None,
            state: replica.state,
        }
    }

    fn position(&self, index: Index) -> Option<usize> {
        Some(index.checked_sub(self.base.index + 1)? as usize)
    }

    pub(super) fn id_at(&self, index: Index) -> Option<LogId> {
        if index == self.base.index {
            return Some(self.base);
        }
        Some(self.entries.get(self.position(index)?)?.0)
    }

    fn time_at(&self, index: Index) -> Option<u64> {
        Some(self.entries.get(self.position(index)?)?.1)
    }

    pub(super) fn truncate(&mut self, from: Index) {
        let len = from.saturating_sub(self.base.index + 1) as usize;
        self.entries.truncate(len);
    }

    pub(super) fn begin_install(&mut self, at: LogId, state: HardState) {
        self.base = at;
        self.entries.clear();
        self.state = state;
        // The replica reports its old commit index until the installation completes.
        self.commit = Index::MAX;
    }

    pub(super) fn finish_install(&mut self) {
        self.commit = self.base.index;
    }
}

/// A committed entry, and the lowest term in which a replica considered it committed.
#[derive(Clone, Copy, Debug)]
struct CommittedEntry {
    id: LogId,
    commit_term: Term,
}

/// Checks safety properties across all replicas of a run, and collects the violations.
#[derive(Debug, Default)]
pub(in crate::ring::replica) struct Checker {
    pub(super) step: u64,
    /// Whether acknowledged writes must survive a change of leader.
    pub(super) writes_survive_failover: bool,
    /// Whether reads are strong by default.
    pub(super) reads_are_strong: bool,
    violations: Vec<String>,
    leaders: BTreeMap<Term, Member>,
    votes: BTreeMap<(Member, Term), NodeId>,
    /// The fingerprint and predecessor of every entry ever appended.
    entries: HashMap<LogId, (u64, LogId)>,
    /// The state digest and the reply after every entry ever applied.
    states: HashMap<LogId, (u64, Option<Reply>)>,
    committed: Vec<CommittedEntry>,
    /// Every configuration ever appended, by the id of its entry.
    configurations: BTreeMap<LogId, Configuration>,
    rejected: BTreeSet<WriteId>,
    lost: BTreeSet<WriteId>,
    /// Entries that a replica held when it was destroyed.
    destroyed: BTreeSet<LogId>,
    writes: HashMap<WriteId, LogId>,
    acknowledged: BTreeMap<LogId, WriteId>,
    /// The highest index that an acknowledged write or a strong read has exposed.
    min_read_index: Index,
    /// The term of the last election by replicas that may have lost entries. Entries of earlier terms may be gone.
    min_checked_term: Term,
}

impl Checker {
    pub(super) fn new(quorum: Quorum) -> Self {
        Self {
            writes_survive_failover: quorum.writes_survive_failover(),
            reads_are_strong: quorum.reads_are_strong(),
            ..Self::default()
        }
    }

    pub(super) fn violations(&self) -> &[String] {
        &self.violations
    }

    pub(super) fn add_violation(&mut self, name: &str, detail: impl std::fmt::Display) {
        if self.violations.len() < 32 {
            self.violations
                .push(format!("{name}: {detail} (step {})", self.step));
        }
    }

    fn expect(&mut self, condition: bool, name: &str, detail: impl FnOnce() -> String) {
        if !condition {
            self.add_violation(name, detail());
        }
    }

    /// The lowest index that a strong read starting now must observe.
    pub(super) fn min_read_index(&self) -> Index {
        match self.writes_survive_failover {
            true => self.min_read_index,
            false => 0,
        }
    }

    pub(super) fn acknowledged(&self) -> impl Iterator<Item = (LogId, WriteId)> {
        self.acknowledged.iter().map(|(&at, &write)| (at, write))
    }

    /// Returns the ids of `last` and its predecessors with an index above `after`.
    pub(super) fn history(&self, last: LogId, after: Index) -> BTreeSet<LogId> {
        let mut ids = BTreeSet::new();
        let mut id = last;
        while id.index > after && ids.insert(id) {
            let recorded = self.entries.get(&id);
            id = recorded.map_or(LogId::default(), |(_, previous)| *previous);
        }
        ids
    }

    /// Whether a write is in a lost-writes file, or was in a replica that was destroyed on purpose.
    pub(super) fn is_loss_accounted_for(&self, at: LogId, write: WriteId) -> bool {
        self.lost.contains(&write) || self.destroyed.contains(&at)
    }

    pub(super) fn on_lost(&mut self, entries: &[std::sync::Arc<Entry>]) {
        self.lost
            .extend(entries.iter().filter_map(|entry| write_id_of(entry)));
    }

    pub(super) fn on_append(&mut self, node: NodeId, shadow: &mut ShadowLog, entry: &Entry) {
        let id = entry.id();
        shadow.truncate(id.index);
        let last = shadow.base.index + shadow.entries.len() as u64;
        self.expect(last + 1 == id.index, "log matching", || {
            format!("{node} appends {id} after index {last}")
        });
        let Some(previous) = shadow.id_at(id.index - 1) else {
            return;
        };
        self.expect(previous.term <= id.term, "log matching", || {
            format!("{node} appends {id} after {previous}")
        });
        if let Some(time_ms) = shadow.time_at(previous.index) {
            self.expect(time_ms <= entry.time_ms, "time", || {
                let step_ms = time_ms - entry.time_ms;
                format!("{node}: {id} is {step_ms} ms before {previous}")
            });
        }
        shadow.entries.push((id, entry.time_ms));
        let hash = fingerprint(entry);
        let recorded = *self.entries.entry(id).or_insert((hash, previous));
        self.expect(recorded == (hash, previous), "log matching", || {
            let expected = recorded.1;
            format!("{node} has a different {id}, or has it after {previous} and not {expected}")
        });
        if let Some(configuration) = entry.configuration() {
            self.configurations.insert(id, configuration);
        }
        if let Some(write) = write_id_of(entry) {
            let at = *self.writes.entry(write).or_insert(id);
            self.expect(at == id, "exactly once", || {
                format!("write {write} is at {at} and at {id}")
            });
        }
    }

    pub(super) fn on_hard_state(&mut self, node: NodeId, shadow: &mut ShadowLog, state: HardState) {
        let old = shadow.state;
        let is_valid = state.term > old.term
            || state.term == old.term && (old.vote.is_none() || old.vote == state.vote);
        self.expect(is_valid, "hard state", || {
            format!("{node} goes from {old:?} to {state:?}")
        });
        shadow.state = state;
    }

    pub(super) fn on_vote(&mut self, voter: Member, term: Term, vote: NodeId, is_synced: bool) {
        let node = voter.node;
        let first = *self.votes.entry((voter, term)).or_insert(vote);
        self.expect(first == vote, "one vote", || {
            format!("{node} votes for {first} and for {vote} in term {term}")
        });
        self.expect(is_synced, "synced first", || {
            format!("the vote of {node} for {vote} in term {term} was sent before it was synced")
        });
    }

    pub(super) fn on_report(&mut self, sender: Member, stored: Index, is_stored: bool) {
        self.expect(is_stored, "stored first", || {
            format!("{} reports {stored} before it has stored it", sender.node)
        });
    }

    /// Checks a replica's leadership and commit index after a step.
    pub(super) fn on_step(
        &mut self,
        me: Member,
        shadow: &mut ShadowLog,
        leader_term: Option<Term>,
        commit: Index,
        term: Term,
    ) {
        if let Some(term) = leader_term
            && shadow.leader_term != leader_term
        {
            let first = *self.leaders.entry(term).or_insert(me);
            self.expect(first == me, "election safety", || {
                format!("{} and {} are leaders of term {term}", first.node, me.node)
            });
            self.check_leader_completeness(me.node, shadow, term);
        }
        shadow.leader_term = leader_term;
        while shadow.commit < commit {
            shadow.commit += 1;
            let (node, index) = (me.node, shadow.commit);
            let Some(id) = shadow.id_at(index) else {
                let detail = format!("{node} commits {index}, which is not in its log");
                self.add_violation("commit", detail);
                continue;
            };
            self.on_commit(node, id, term);
        }
    }

    fn check_leader_completeness(&mut self, node: NodeId, shadow: &ShadowLog, term: Term) {
        if !self.writes_survive_failover {
            return;
        }
        let is_earlier = |entry: &&CommittedEntry| entry.commit_term < term;
        let latest = self.committed.iter().rfind(is_earlier);
        if let Some(&CommittedEntry { id, commit_term }) = latest {
            let has_entry = shadow.base.index >= id.index || shadow.id_at(id.index) == Some(id);
            self.expect(has_entry, "leader completeness", || {
                format!("{node} is leader of term {term} without {id}, committed in {commit_term}")
            });
        }
    }

    fn on_commit(&mut self, node: NodeId, id: LogId, commit_term: Term) {
        if !self.writes_survive_failover || id.term < self.min_checked_term {
            return;
        }
        let position = id.index as usize - 1;
        if position >= self.committed.len() {
            let ids = self.history(id, self.committed.len() as Index);
            self.committed
                .extend(ids.into_iter().map(|id| CommittedEntry { id, commit_term }));
        } else if let Some(existing) = self.committed.get_mut(position) {
            existing.commit_term = existing.commit_term.min(commit_term);
            let existing = existing.id;
            self.expect(existing == id, "state machine safety", || {
                format!("{node} commits {id}, where {existing} is committed")
            });
        }
    }

    /// Handles an election by replicas that may have lost log entries. Committed entries that the new leader lacks are gone.
    pub(super) fn on_lossy_election(&mut self, term: Term, shadow: &ShadowLog) {
        self.min_checked_term = term;
        let common_prefix = self.committed.iter().take_while(|committed| {
            let index = committed.id.index;
            index <= shadow.base.index || shadow.id_at(index) == Some(committed.id)
        });
        let len = common_prefix.count();
        self.committed.truncate(len);
        self.min_read_index = self.min_read_index.min(len as u64);
        self.acknowledged.retain(|at, _| at.index <= len as u64);
        // A write that was rejected as overwritten may be committed after all, if the overwriting entry is lost.
        self.rejected
            .retain(|write| !self.writes.contains_key(write));
    }

    pub(super) fn on_apply(
        &mut self,
        node: NodeId,
        entry: &Entry,
        state: &State,
        reply: Option<&Reply>,
        commit_term: Term,
    ) {
        let (id, digest) = (entry.id(), state.digest());
        let recorded = self.states.entry(id);
        let expected = recorded.or_insert_with(|| (digest, reply.cloned()));
        let is_equal = expected.0 == digest && expected.1.as_ref() == reply;
        self.expect(is_equal, "equal state", || {
            format!("{node} has a different state at {id}")
        });
        self.on_commit(node, id, commit_term);
        if let Some(write) = write_id_of(entry) {
            let was_accepted = !self.rejected.contains(&write);
            self.expect(was_accepted, "not written", || {
                format!("write {write} was rejected and is applied as {id}")
            });
        }
    }

    /// Checks a replica's state after a snapshot has replaced it.
    pub(super) fn on_install(&mut self, node: NodeId, state: &State) {
        let (at, digest) = (state.at, state.digest());
        let recorded = self.states.get(&at);
        let is_equal = recorded.is_none_or(|(expected, _)| *expected == digest);
        self.expect(is_equal, "equal state", || {
            format!("{node} has a different state at {at} after a snapshot")
        });
    }

    pub(super) fn on_acknowledge(&mut self, write: WriteId, reply: &Reply, at: LogId) {
        let appended_at = self.writes.get(&write).copied();
        self.expect(appended_at == Some(at), "acknowledged", || {
            format!("write {write} is at {appended_at:?}, not at {at}")
        });
        let recorded = self.states.get(&at);
        let is_valid = recorded.is_some_and(|(_, expected)| expected.as_ref() == Some(reply));
        self.expect(is_valid, "acknowledged", || {
            format!("write {write} at {at} got the reply {reply:?}")
        });
        if self.writes_survive_failover && at.term >= self.min_checked_term {
            let committed = self.committed_at(at.index);
            self.expect(committed == Some(at), "acknowledged", || {
                format!("write {write} at {at} is acknowledged; committed is {committed:?}")
            });
            self.min_read_index = self.min_read_index.max(at.index);
        }
        self.acknowledged.insert(at, write);
    }

    pub(super) fn on_reject(&mut self, write: WriteId) {
        self.rejected.insert(write);
        let at = self.writes.get(&write).copied();
        let is_valid = at.is_none_or(|at| self.is_superseded(at));
        self.expect(is_valid, "not written", || {
            format!("write {write} was rejected and is at {at:?}")
        });
    }

    fn committed_at(&self, index: Index) -> Option<LogId> {
        Some(self.committed.get(index as usize - 1)?.id)
    }

    /// Whether an entry can never be committed, because a committed entry of a newer term does not descend from it.
    fn is_superseded(&self, at: LogId) -> bool {
        let newest = self.committed.last();
        self.committed_at(at.index) != Some(at)
            && newest.is_some_and(|newest| newest.id.term > at.term)
    }

    /// Checks a completed read, which had to observe at least `min_read_index`.
    pub(super) fn on_read(
        &mut self,
        node: NodeId,
        min_read_index: Index,
        index: Index,
        state: &State,
        is_strong: bool,
    ) {
        let at = state.at;
        self.expect(at.index >= index, "read", || {
            format!("{node} reads at {index} and has applied {at}")
        });
        if !is_strong || !self.writes_survive_failover {
            return;
        }
        let min_read_index = min_read_index.min(self.min_read_index);
        self.expect(at.index >= min_read_index, "stale read", || {
            format!("{node} reads {at}; acknowledged is {min_read_index}")
        });
        if at.index > 0 && at.term >= self.min_checked_term {
            let committed = self.committed_at(at.index);
            self.expect(committed == Some(at), "dirty read", || {
                format!("{node} reads {at}; committed is {committed:?}")
            });
        }
        self.min_read_index = self.min_read_index.max(at.index);
    }

    /// Checks that a destroyed replica was removed by a configuration, or that the entry that added it was overwritten.
    pub(super) fn on_destroy(&mut self, me: Member, shadow: &ShadowLog) {
        self.destroyed
            .extend(shadow.entries.iter().map(|(id, _)| *id));
        let was_removed = self.configurations.iter().any(|(id, configuration)| {
            *id > me.incarnation && !configuration.members().contains(&me)
        });
        let newest = self.configurations.values().next_back();
        let is_member = newest.is_some_and(|newest| newest.members().contains(&me));
        let added = me.incarnation;
        let is_added = added.index == 0 || self.committed_at(added.index) == Some(added);
        let is_later = |entry: &CommittedEntry| entry.id > me.incarnation;
        let was_overwritten = !is_added && self.committed.last().is_some_and(is_later);
        let is_valid = was_overwritten || was_removed && !is_member;
        self.expect(is_valid, "destroyed", || {
            format!("{me:?} was destroyed, but no configuration removed it")
        });
    }
}
