//! The follower's side: taking the leader's entries, and reporting what is stored (rules 1, 8, 9, 10).

use std::sync::Arc;

use super::incoming::Incoming;
use super::{Mutation, Replica, Role};
use crate::ring::effect::Effect;
use crate::ring::entry::{Entry, EntryExt as _};
use crate::ring::ids::{Index, LogId, NodeId};
use crate::ring::membership::Member;
use crate::ring::message::{Append, Body, Message, Missing, Report};
use crate::ring::trace::Event;

/// A follower that lags by fewer entries applies a new one about as soon as its leader.
const MAX_CURRENT_LAG: Index = 20_000;

/// What a follower knows of its leader.
pub(super) struct Following {
    leader: Option<Member>,
    /// The last leader that was heard, in any term.
    known: Option<Member>,
    heard_ms: u64,
    /// The log is known to equal the leader's up to here, in the current term.
    pub verified: Index,
    /// The round of the last append.
    round: u64,
    /// Whether something was appended and is not reported yet.
    pub owes_report: bool,
    /// Bytes of the entries that were applied since the last report.
    unreported_bytes: usize,
    /// The leader's commit index, as last heard.
    pub leader_commit: Index,
    /// A random number that a leader has to answer before this replica counts again.
    pub nonce: Option<u64>,
    /// The index up to which entries have to be stored, once the leader has answered.
    pub remembers_at: Option<Index>,
    pub incoming: Option<Incoming>,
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
            unreported_bytes: 0,
            leader_commit: 0,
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
            .is_some_and(|incoming| incoming.is_installing)
    }
}

impl Replica {
    /// Accepts this member as the term's leader.
    pub(super) fn follow(&mut self, leader: Member) {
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
        if !append.is_consecutive() {
            // Only a faulty peer sends this. The log must never have a gap.
            return;
        }
        self.follow(from);
        self.following.round = self.following.round.max(append.round);
        self.following.leader_commit = append.commit;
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
        let last = self.log.last();
        if !self.take_entries(entries) {
            return self.report_missing(append.before.index, 0, true);
        }
        if self.log.last() != last {
            self.discard_chunks();
        }
        self.following.verified = self.following.verified.max(upto);
        if self.following.verified >= self.log.last().index {
            self.unsecured_from = Index::MAX;
        }
        self.take_commit(append.commit);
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
        self.revoke_commit(from);
        let cut = self.truncate(from);
        if !self.log.configuration().writes_survive() {
            // These entries may have been acknowledged by a leader that was alone.
            self.write_lost(cut, behind);
        }
        true
    }

    /// The applied state is not that of the leader's log (rule 10): names the entries that are lost, and makes this
    /// replica void until a snapshot has replaced the state.
    pub(super) fn diverge(&mut self, behind: LogId, from: Index) {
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
        self.flag();
        self.following.verified = 0;
    }

    /// Stops leading, campaigning and counting towards quorums, as the store lacks some of what this replica has promised.
    pub(super) fn flag_rolled_back(&mut self) {
        self.resign("its data directory was rolled back");
        self.flag();
    }

    /// Flags this replica as one that may have forgotten entries (rule 9).
    fn flag(&mut self) {
        self.state.amnesiac = true;
        self.record_state();
        self.following.nonce = Some(self.random.next());
        self.following.remembers_at = None;
    }

    pub(super) fn write_lost(&mut self, mut entries: Vec<Arc<Entry>>, behind: LogId) {
        entries.retain(|entry| entry.is_command());
        if !entries.is_empty() {
            self.out.push(Effect::WriteLost { entries, behind });
        }
    }

    /// Takes the commit index of this term's leader.
    pub(super) fn take_commit(&mut self, upto: Index) {
        if !self.is_leader() && !self.state.void {
            self.commit_upto(upto.min(self.following.verified));
        }
    }

    /// Whether this replica follows a leader, and has much to receive or apply before it can serve a strong read.
    pub fn is_far_behind(&self) -> bool {
        let Following {
            leader,
            leader_commit,
            verified,
            ..
        } = self.following;
        leader.is_some()
            && (leader_commit > verified || leader_commit >= self.applied.index + MAX_CURRENT_LAG)
    }

    /// Whether this replica follows a leader closely.
    pub fn is_current(&self) -> bool {
        self.following.leader.is_some()
            && !self.is_far_behind()
            && !self.is_read_only
            && !self.disk.is_stalled
    }

    /// Reports the entries after an index as applied, if the leader may be waiting for that to send more.
    pub(super) fn report_applied(&mut self, after: Index) {
        if self.following.leader.is_none() {
            return;
        }
        self.following.unreported_bytes += self.log.bytes_between(after, self.applied.index);
        if self.following.unreported_bytes >= self.options.message_bytes {
            self.report_stored_now();
        }
    }

    pub(super) fn commit_upto(&mut self, upto: Index) {
        if upto > self.commit {
            self.raise_commit(upto);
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

    pub(super) fn remember(&mut self) {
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

    pub(super) fn report_stored_now(&mut self) {
        let stored = if self.breaks(Mutation::CountUnsynced) {
            self.log.last().index
        } else {
            self.appends.stored()
        };
        let report = self.report(stored.min(self.following.verified), None);
        self.following.unreported_bytes = 0;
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
}
