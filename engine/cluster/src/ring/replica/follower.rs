//! The follower's side: taking the leader's entries and snapshots, and reporting what is stored (rules 1, 8, 9, 10).

use std::sync::Arc;

use super::log::term_by;
use super::{Mutation, RangeLog, Replica, Role};
use crate::ring::effect::{Effect, HardState};
use crate::ring::entry::{Entry, EntryExt as _};
use crate::ring::ids::{Index, LogId, NodeId};
use crate::ring::membership::Member;
use crate::ring::message::{Append, Body, Chunk, Message, Missing, Report, SnapshotHead};
use crate::ring::trace::Event;

/// What a follower knows of its leader.
pub(super) struct Following {
    leader: Option<Member>,
    /// The last leader that was heard, in any term.
    known: Option<Member>,
    heard_ms: u64,
    /// The log is known to equal the leader's up to here, in the current term.
    verified: Index,
    /// The round of the last append.
    round: u64,
    /// Whether something was appended and is not reported yet.
    owes_report: bool,
    /// A random number that a leader has to answer before this replica counts again.
    nonce: Option<u64>,
    /// The index up to which entries have to be stored, once the leader has answered.
    remembers_at: Option<Index>,
    incoming: Option<Incoming>,
}

/// A snapshot that is being received.
struct Incoming {
    head: SnapshotHead,
    /// The part that is wanted next.
    next: u64,
    /// Whether the last part was handed out to be stored.
    last: bool,
    installing: bool,
}

impl Following {
    pub(super) fn new(nonce: Option<u64>) -> Self {
        Self {
            leader: None,
            known: None,
            heard_ms: 0,
            verified: 0,
            round: 0,
            owes_report: false,
            nonce,
            remembers_at: None,
            incoming: None,
        }
    }

    pub(super) fn leader(&self) -> Option<NodeId> {
        self.leader.map(|member| member.node)
    }

    pub(super) fn known(&self) -> Option<Member> {
        self.known
    }

    pub(super) fn member(&self) -> Option<Member> {
        self.leader
    }

    pub(super) fn lose_leader(&mut self) {
        self.leader = None;
    }

    /// Forgets what is known of the last term's leader.
    pub(super) fn begin_term(&mut self) {
        self.leader = None;
        self.verified = 0;
        self.round = 0;
        self.owes_report = false;
        self.remembers_at = None;
        if !self.is_installing() {
            self.incoming = None;
        }
    }

    pub(super) fn heard_within(&self, now_ms: u64, time_ms: u64) -> bool {
        self.leader.is_some() && now_ms < self.heard_ms + time_ms
    }

    /// Milliseconds since a leader was last heard.
    pub(super) fn silent_ms(&self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.heard_ms)
    }

    pub(super) fn is_installing(&self) -> bool {
        self.incoming
            .as_ref()
            .is_some_and(|incoming| incoming.installing)
    }
}

impl Replica {
    /// Accepts this member as the term's leader.
    fn follow(&mut self, leader: Member) {
        if matches!(self.role, Role::Candidate(_)) {
            self.role = Role::Follower;
        }
        let before = self.following.leader.replace(leader);
        if before != Some(leader) {
            self.ask_again();
        }
        self.following.known = Some(leader);
        self.following.heard_ms = self.now.monotonic_ms;
        self.await_leader();
    }

    pub(super) fn take_append(&mut self, from: Member, append: Append) {
        if self.is_leader() {
            // Two leaders in one term: nothing that this replica could repair.
            return;
        }
        self.follow(from);
        self.following.round = self.following.round.max(append.round);
        if self.state.void {
            return self.report_missing(append.before.index, 0, true);
        }
        if let Err(behind) = self.find(&append) {
            return self.miss(&append, behind);
        }
        let entries = match self.is_read_only {
            true => self.known_of(&append.entries),
            false => &append.entries[..],
        };
        let upto = entries
            .last()
            .map_or(append.before.index, |entry| entry.index);
        if !self.take_entries(entries) {
            return self.report_missing(append.before.index, 0, true);
        }
        self.following.verified = self.following.verified.max(upto);
        if self.following.verified >= self.log.last().index {
            self.unsecured_from = Index::MAX;
        }
        self.commit_upto(append.commit.min(self.following.verified));
        self.take_nonce(append.nonce);
        if self.records.is_empty() {
            self.report_stored_now();
        } else {
            self.following.owes_report = true;
        }
    }

    /// Checks that the leader's log and this one are equal up to where the entries begin. If not, returns the index up
    /// to which they may agree.
    fn find(&self, append: &Append) -> Result<(), Index> {
        let (before, held) = (append.before, self.log.before());
        if before.index == 0 || self.log.term_at(before.index) == Some(before.term) {
            return Ok(());
        }
        if before.index < held.index {
            // The entry there has been applied and forgotten here.
            let same = append.entries.iter().any(|entry| entry.id() == held);
            return if same { Ok(()) } else { Err(held.index) };
        }
        let last = self.log.last().index;
        if before.index > last {
            return Err(last);
        }
        let common = self.log.common_with(&append.terms, before.index - 1);
        Err(common.map_or(held.index.min(before.index - 1), |common| common.index))
    }

    fn miss(&mut self, append: &Append, behind: Index) {
        let before = append.before.index;
        let disagrees_on_applied = before <= self.applying && before >= self.log.before().index;
        let is_behind_all = behind < self.log.before().index || before == self.log.before().index;
        if disagrees_on_applied && is_behind_all {
            // None of the entries held here is the leader's: the logs agree only further back.
            self.diverge(LogId::default(), self.log.before().index + 1);
            return self.report_missing(before, 0, true);
        }
        self.report_missing(before, behind, false);
    }

    /// Appends new entries, and cuts off those that differ. False if this replica has diverged.
    fn take_entries(&mut self, entries: &[Arc<Entry>]) -> bool {
        for entry in entries {
            let held = self.log.before();
            if entry.index <= held.index {
                if entry.index == held.index && entry.term != held.term {
                    self.diverge(LogId::default(), held.index + 1);
                    return false;
                }
                continue;
            }
            match self.log.term_at(entry.index) {
                Some(term) if term == entry.term => continue,
                Some(_) if !self.cut_off(entry.index) => return false,
                _ => {}
            }
            let at = entry.id();
            self.push(Arc::clone(entry));
            self.trace(|| Event::Appended { at, request: None });
        }
        true
    }

    /// Cuts the log off at `from` to make room for the leader's entry. False if the entry there has been applied: then
    /// this replica has diverged.
    fn cut_off(&mut self, from: Index) -> bool {
        let behind = self.log.id_at(from - 1).unwrap_or_default();
        if from <= self.applying && !self.breaks(Mutation::KeepDiverged) {
            self.diverge(behind, from);
            return false;
        }
        let cut = self.truncate(from);
        if !self.log.configuration().writes_survive() {
            // These entries may have been acknowledged by a leader that was alone.
            self.write_lost(cut, behind);
        }
        self.commit = self.commit.min(from - 1);
        self.applying = self.applying.min(from - 1);
        true
    }

    /// The applied state is not that of the leader's log (rule 10): names the entries that are lost, and makes this
    /// replica void until a snapshot has replaced the state.
    fn diverge(&mut self, behind: LogId, from: Index) {
        let lost = self.log.slice(from, self.log.last().index, usize::MAX);
        let entries = lost.iter().filter(|entry| entry.is_command()).count() as u64;
        self.trace(|| Event::Diverged { behind, entries });
        self.emit_records();
        self.write_lost(lost, behind);
        self.state.void = true;
        self.record_state();
        self.following.verified = 0;
    }

    /// The applied state cannot be relied on, though the log can (rule 13). A snapshot replaces both, and may be of an
    /// index before what was reported here: until that is stored again, this replica does not count.
    pub(super) fn distrust(&mut self) {
        if !self.log.configuration().writes_survive() {
            // Entries beyond the leader's log may have been acknowledged, and are lost with the rest.
            let behind = self.log.id_at(self.following.verified).unwrap_or_default();
            let last = self.log.last().index;
            let lost = self.log.slice(behind.index + 1, last, usize::MAX);
            self.emit_records();
            self.write_lost(lost, behind);
        }
        self.state.void = true;
        self.state.amnesiac = true;
        self.record_state();
        self.following.nonce = Some(self.random.next());
        self.following.remembers_at = None;
        self.following.verified = 0;
    }

    fn write_lost(&mut self, mut entries: Vec<Arc<Entry>>, behind: LogId) {
        entries.retain(|entry| entry.is_command());
        if !entries.is_empty() {
            self.out.push(Effect::WriteLost { entries, behind });
        }
    }

    fn commit_upto(&mut self, upto: Index) {
        if upto > self.commit {
            self.commit = upto;
            if let Some(upto) = self.log.id_at(upto) {
                self.trace(|| Event::Committed { upto });
            }
            self.apply();
        }
    }

    /// Notes that a current leader has answered the nonce: once everything that it had then is stored, nothing that
    /// this replica ever reported to it is missing (rule 9).
    fn take_nonce(&mut self, answer: Option<(u64, Index)>) {
        if let (Some(mine), Some((nonce, last))) = (self.following.nonce, answer)
            && mine == nonce
            && self.following.remembers_at.is_none()
        {
            self.following.remembers_at = Some(last);
        }
        self.remember();
    }

    fn remember(&mut self) {
        let stored = self.appends.stored().min(self.following.verified);
        if self.following.remembers_at.is_some_and(|at| stored >= at) {
            self.following.nonce = None;
            self.following.remembers_at = None;
            self.state.amnesiac = false;
            self.record_state();
            self.trace(|| Event::Remembered);
        }
    }

    /// Reports entries that are durable now: the leader may count them.
    pub(super) fn report_stored(&mut self) {
        self.remember();
        let is_settled = self.records.is_empty() && self.appends.outstanding_since_ms().is_none();
        if self.following.owes_report && self.following.leader.is_some() {
            self.following.owes_report = !is_settled;
            self.report_stored_now();
        }
    }

    fn report_stored_now(&mut self) {
        let stored = if self.breaks(Mutation::CountUnsynced) {
            self.log.last().index
        } else {
            self.appends.stored()
        };
        let report = self.report(stored.min(self.following.verified), None);
        self.send_to_leader(report);
    }

    fn report_missing(&mut self, before: Index, behind: Index, snapshot: bool) {
        let missing = Missing {
            before,
            behind,
            snapshot,
        };
        let report = self.report(0, Some(missing));
        self.send_to_leader(report);
    }

    fn send_to_leader(&mut self, report: Report) {
        self.tell_leader(Body::Report(report));
    }

    pub(super) fn tell_leader(&mut self, body: Body) {
        if let Some(leader) = self.following.leader {
            self.send(leader, body);
        }
    }

    /// Asks the leader about a sender that is not a member here: where writes may be lost, only the leader can tell
    /// which replicas are removed for good.
    pub(super) fn pass_on_strangers(&mut self, message: &Message) {
        let from = message.from;
        let is_stranger = self.log.configuration().member(from.node) != Some(from);
        let again = matches!(message.body, Body::Probe { passed_on: true });
        let Some(leader) = self.following.leader.filter(|_| is_stranger && !again) else {
            return;
        };
        self.send_message(Message {
            range: self.id,
            from,
            to: leader,
            term: 0,
            body: Body::Probe { passed_on: true },
        });
    }

    pub(super) fn report(&self, stored: Index, missing: Option<Missing>) -> Report {
        let forgets = !self.breaks(Mutation::ForgetAmnesia);
        Report {
            stored,
            missing,
            applied: self.applied.index,
            round: self.following.round,
            nonce: self.following.nonce.filter(|_| forgets),
            wall_ms: self.now.wall_ms,
            is_read_only: self.is_read_only,
        }
    }

    // Incoming snapshots.

    pub(super) fn take_chunk(&mut self, from: Member, chunk: Chunk) {
        if self.is_leader() {
            return;
        }
        self.follow(from);
        if self.is_read_only {
            let report = self.report(0, None);
            return self.send_to_leader(report);
        }
        if self.was_taken_back(&chunk) {
            self.diverge(LogId::default(), self.log.before().index + 1);
        }
        let at = chunk.head.at;
        if !self.state.void && self.has(at, &chunk) {
            self.following.verified = self.following.verified.max(at.index);
            self.commit_upto(at.index);
            return self.report_stored_now();
        }
        let is_new = (self.following.incoming.as_ref())
            .is_none_or(|incoming| incoming.head.id != chunk.head.id);
        if is_new {
            if chunk.number != 0 {
                return self.ask_chunk(from, chunk.head.id, 0);
            }
            self.following.incoming = Some(Incoming {
                head: chunk.head.clone(),
                next: 0,
                last: false,
                installing: false,
            });
            self.name_what_a_snapshot_loses(&chunk);
        }
        let Some(incoming) = &mut self.following.incoming else {
            return;
        };
        if chunk.number == incoming.next && !incoming.last {
            incoming.last = chunk.last;
            self.out.push(Effect::ChunkStore {
                id: chunk.head.id,
                number: chunk.number,
                bytes: chunk.bytes,
            });
        } else if chunk.number < incoming.next {
            let next = incoming.next;
            self.ask_chunk(from, chunk.head.id, next);
        }
    }

    /// Whether the leader's log has another entry where this replica has applied a committed one. Only the crash of
    /// enough machines undoes a commit; after that the leader may have too few entries to show it otherwise.
    fn was_taken_back(&self, chunk: &Chunk) -> bool {
        let theirs = term_by(&chunk.terms, self.applied.index);
        !self.state.void
            && self.log.configuration().writes_survive()
            && theirs.is_some_and(|term| term != self.applied.term)
    }

    /// Whether this replica already has everything in a snapshot.
    fn has(&self, at: LogId, chunk: &Chunk) -> bool {
        if self.log.configuration().writes_survive() {
            // Applied entries are committed, so they are the leader's.
            return at.index <= self.applied.index || self.log.term_at(at.index) == Some(at.term);
        }
        let agrees = self
            .log
            .common_with(&chunk.terms, Index::MAX)
            .is_some_and(|common| common.index >= self.applied.index.min(at.index));
        agrees && self.log.term_at(at.index) == Some(at.term)
    }

    /// Names the entries that a snapshot skips, where acknowledged writes may be lost (rule 10).
    fn name_what_a_snapshot_loses(&mut self, chunk: &Chunk) {
        if self.log.configuration().writes_survive() || self.state.void {
            return;
        }
        let behind = self
            .log
            .common_with(&chunk.terms, Index::MAX)
            .unwrap_or_default();
        let lost = self.log.slice(
            behind.index.max(self.log.before().index) + 1,
            self.log.last().index,
            usize::MAX,
        );
        self.write_lost(lost, behind);
    }

    fn ask_chunk(&mut self, to: Member, id: u64, next: u64) {
        self.send(to, Body::ChunkStored { id, next });
    }

    pub(super) fn chunk_stored(&mut self, id: u64, number: u64) {
        let Some(incoming) = &mut self.following.incoming else {
            return;
        };
        if incoming.head.id != id || number != incoming.next {
            return;
        }
        incoming.next += 1;
        let next = incoming.next;
        if incoming.last {
            incoming.installing = true;
            let head = incoming.head.clone();
            let state = HardState {
                void: false,
                ..self.state
            };
            self.emit_records();
            self.out.push(Effect::SnapshotInstall { head, state });
        } else if let Some(leader) = self.following.leader {
            self.ask_chunk(leader, id, next);
        }
    }

    pub(super) fn snapshot_installed(&mut self, id: u64) {
        let Some(incoming) = self
            .following
            .incoming
            .take_if(|incoming| incoming.head.id == id)
        else {
            return;
        };
        let SnapshotHead {
            at,
            time_ms,
            configuration,
            configured_at,
            ..
        } = incoming.head;
        self.give_up_undecided();
        self.log = RangeLog::new(at, time_ms, vec![(configured_at, configuration)]);
        // The clock may have stepped back in the entries that the snapshot replaces.
        self.clock = None;
        self.appends.replace(at.index);
        self.unsecured_from = Index::MAX;
        self.state.void = false;
        self.commit = at.index;
        self.applying = at.index;
        self.applied = at;
        self.applied_time_ms = time_ms;
        self.flushed = at.index;
        self.following.verified = at.index;
        self.following.owes_report = false;
        self.trace(|| Event::SnapshotInstalled { at });
        self.configuration_changed();
        self.remember();
        self.report_stored_now();
    }
}
