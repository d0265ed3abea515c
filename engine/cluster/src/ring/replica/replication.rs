//! The leader's side: sending entries, counting the replicas that have stored them, committing (rules 2, 3, 7).

use std::sync::Arc;

use super::catch_up::Unapplied;
use super::leadership::{Follower, Leadership, Pace};
use super::options::BYTES_PER_HEARTBEAT;
use super::{Mutation, Replica, Role};
use crate::ring::effect::Effect;
use crate::ring::entry::{Entry, EntryExt as _};
use crate::ring::ids::{Index, LogId, NodeId};
use crate::ring::membership::Member;
use crate::ring::message::{Append, Body, Missing, Report};
use crate::ring::trace::Event;

/// Heartbeats without progress after which a stream of entries starts over.
const STALLED_MOST: u32 = 3;

/// How many bytes of entries learners may still be sent, and have been sent.
pub(super) struct Feed {
    left: usize,
    sent: usize,
}

impl Feed {
    /// No limit.
    pub(super) fn unlimited() -> Self {
        Self {
            left: usize::MAX,
            sent: 0,
        }
    }

    fn eat(&mut self, bytes: usize) {
        self.left = self.left.saturating_sub(bytes);
        self.sent = self.sent.saturating_add(bytes);
    }
}

impl Replica {
    /// Limits the entries that learners are sent from now on to about this many bytes.
    pub fn feed_learners(&mut self, bytes: usize) {
        self.feed.left = bytes;
    }

    /// The bytes of entries that learners were sent since the last call.
    pub fn take_fed(&mut self) -> usize {
        std::mem::take(&mut self.feed.sent)
    }

    /// Sends new entries to every follower that can take them.
    pub(super) fn replicate(&mut self) {
        self.begin_round();
        for node in self.followers() {
            self.send_entries(node);
            self.announce_commit(node);
        }
    }

    /// Tells a follower of a commit that no append has carried, if it waits for that.
    fn announce_commit(&mut self, node: NodeId) {
        let (upto, window) = (self.commit, self.options.unapplied_bytes);
        // While entries are uncommitted, another commit follows soon.
        let is_due = self.options.announces_commits && upto == self.log.last().index;
        let is_untold = |follower: &&mut Follower| {
            follower.told_commit < upto && matches!(follower.pace, Pace::Stream)
        };
        let Some(follower) = self.follower_mut(node).filter(is_untold) else {
            return;
        };
        if is_due {
            follower.told_commit = upto;
            let member = follower.member;
            self.send(member, Body::Committed { upto });
        } else if follower.unapplied.is_full(window, upto) {
            self.send_heartbeat(node);
        }
    }

    pub(super) fn followers(&self) -> Vec<NodeId> {
        let Role::Leader(leadership) = &self.role else {
            return Vec::new();
        };
        leadership.followers.keys().copied().collect()
    }

    /// Sends a heartbeat to every follower.
    pub(super) fn heartbeat(&mut self) {
        self.beat(|_| true);
    }

    /// Sends the heartbeat that is due. A follower that is sent entries all the time, and answers, needs none: where
    /// all ranges are busy, the heartbeats of all of them at the same moment would only delay writes.
    pub(super) fn regular_heartbeat(&mut self) {
        let since_ms = (self.now.monotonic_ms).saturating_sub(self.options.heartbeat_ms / 2);
        let Role::Leader(leadership) = &self.role else {
            return;
        };
        if leadership.rounds.is_awaited() {
            return self.heartbeat();
        }
        self.beat(|follower| {
            follower.told_ms < since_ms || follower.heard_ms.is_none_or(|at_ms| at_ms < since_ms)
        });
    }

    fn beat(&mut self, must_hear: impl Fn(&Follower) -> bool) {
        let beats = self.now.monotonic_ms / self.options.heartbeat_ms;
        let next_ms = (beats + 1) * self.options.heartbeat_ms;
        let Role::Leader(leadership) = &mut self.role else {
            return;
        };
        // Reads begin rounds far more often than timeouts are counted in.
        let is_regular = leadership.next_heartbeat_ms <= self.now.monotonic_ms;
        leadership.next_heartbeat_ms = next_ms;
        leadership.rounds.begin();
        let round = leadership.rounds.newest();
        for node in self.followers() {
            self.exchange_clocks(node, round);
            if is_regular {
                self.unstall(node);
            }
            if self.follower(node).is_some_and(&must_hear) {
                self.send_heartbeat(node);
            }
        }
        if is_regular {
            self.drive_snapshots();
        }
        self.tell_removed_replicas();
    }

    /// Sends again what was not answered for some time, to followers that answer heartbeats: others would get the same
    /// at each heartbeat, and all that has been written since.
    fn unstall(&mut self, node: NodeId) {
        let heard_least_ms = self
            .now
            .monotonic_ms
            .saturating_sub(self.options.election_ms);
        let Role::Leader(leadership) = &mut self.role else {
            return;
        };
        let Some(follower) = leadership.followers.get_mut(&node) else {
            return;
        };
        if follower.grace > 0 {
            follower.grace -= 1;
            return;
        }
        follower.stalled += 1;
        let waits = !follower.inflight.is_empty() && follower.stalled >= STALLED_MOST;
        let answers = follower
            .heard_ms
            .is_some_and(|heard_ms| heard_ms >= heard_least_ms);
        match &mut follower.pace {
            Pace::Probe { sent } => *sent &= !answers,
            Pace::Stream if waits => {
                follower.next = follower.stored + 1;
                follower.inflight.clear();
                follower.pace = Pace::Probe { sent: false };
            }
            Pace::Stream | Pace::Snapshot(_) => {}
        }
    }

    pub(super) fn send_heartbeat(&mut self, node: NodeId) {
        let Some(follower) = self.follower(node) else {
            return;
        };
        let sent = || follower.unapplied.id_at(follower.stored);
        let before = self.log.id_at(follower.stored).or_else(sent);
        self.send_append(node, before.unwrap_or_default(), Vec::new());
    }

    pub(super) fn follower(&self, node: NodeId) -> Option<&Follower> {
        let Role::Leader(leadership) = &self.role else {
            return None;
        };
        leadership.followers.get(&node)
    }

    pub(super) fn follower_mut(&mut self, node: NodeId) -> Option<&mut Follower> {
        let Role::Leader(leadership) = &mut self.role else {
            return None;
        };
        leadership.followers.get_mut(&node)
    }

    /// Sends a follower the entries that it lacks, as many as may be under way.
    fn send_entries(&mut self, node: NodeId) {
        while let Some((next, max_bytes)) = self.next_message(node) {
            let Some(before) = self.log.id_at(next - 1) else {
                return self.read_log(node, max_bytes);
            };
            let entries = self.log.slice(next, self.log.last().index, max_bytes);
            self.send_next(node, before, entries);
        }
    }

    /// The first entry and the size of the message that a follower may be sent now.
    pub(super) fn next_message(&self, node: NodeId) -> Option<(Index, usize)> {
        let follower = self.follower(node)?;
        let may = match follower.pace {
            Pace::Probe { sent } => !sent,
            Pace::Stream => {
                follower.next <= self.log.last().index
                    && follower.inflight.len() < self.options.inflight
                    && !(follower.unapplied).is_full(self.options.unapplied_bytes, self.commit)
            }
            Pace::Snapshot(_) => false,
        };
        // A learner without a share gets more with a later flush, and heartbeats until then.
        let max_bytes = match self.log.configuration().is_voter(node) {
            true => self.options.message_bytes,
            false => self.options.message_bytes.min(self.feed.left),
        };
        (may && !follower.is_read_only && max_bytes > 0).then_some((follower.next, max_bytes))
    }

    /// Sends a follower its next entries.
    pub(super) fn send_next(&mut self, node: NodeId, before: LogId, entries: Vec<Arc<Entry>>) {
        let last = entries.last().map_or(before, |entry| entry.id());
        let bytes: usize = entries.iter().map(|entry| entry.bytes()).sum();
        if !self.log.configuration().is_voter(node) {
            self.feed.eat(bytes);
        }
        self.send_append(node, before, entries);
        let Some(follower) = self.follower_mut(node) else {
            return;
        };
        follower.grace = follower.grace.max(bytes / BYTES_PER_HEARTBEAT);
        if let Pace::Probe { sent } = &mut follower.pace {
            *sent = true;
            return;
        }
        if follower.inflight.is_empty() {
            follower.stalled = 0;
        }
        follower.inflight.push_back(last.index);
        follower.unapplied.add(last, bytes);
        follower.next = last.index + 1;
    }

    fn send_append(&mut self, node: NodeId, before: LogId, entries: Vec<Arc<Entry>>) {
        let last = self.log.last().index;
        let Role::Leader(leadership) = &mut self.role else {
            return;
        };
        let round = leadership.rounds.newest();
        let Some(follower) = leadership.followers.get_mut(&node) else {
            return;
        };
        follower.told_ms = self.now.monotonic_ms;
        follower.told_commit = self.commit;
        // The answer to a nonce is the log's last index at a time after the nonce was drawn.
        let nonce = follower.nonce.map(|nonce| match follower.answered {
            Some((answered, last)) if answered == nonce => (nonce, last),
            _ => {
                follower.answered = Some((nonce, last));
                (nonce, last)
            }
        });
        let member = follower.member;
        let append = Append {
            before,
            entries,
            commit: self.commit,
            round,
            nonce,
            terms: self.log.terms().to_vec(),
        };
        self.send(member, Body::Append(append));
    }

    pub(super) fn take_report(&mut self, from: Member, report: &Report) {
        let now_ms = self.now.monotonic_ms;
        let wall_ms = self.now.wall_ms;
        let ignores = self.breaks(Mutation::IgnoreIncarnation);
        let Role::Leader(leadership) = &self.role else {
            return;
        };
        let round = leadership.rounds.newest();
        let Some(follower) = self.follower_mut(from.node) else {
            return;
        };
        if follower.member != from && !ignores {
            return;
        }
        if report.nonce.is_none() && follower.nonce.is_some() && report.round <= follower.forgot_in
        {
            // Sent before the follower forgot entries, and late: it may no longer have what it had then.
            return;
        }
        if report.nonce.is_some() {
            follower.forgot_in = follower.forgot_in.max(report.round);
        }
        follower.heard_ms = Some(now_ms);
        follower.round = follower.round.max(report.round);
        follower.applied = report.applied;
        follower.unapplied.release(report.applied);
        follower.nonce = report.nonce;
        follower.skew_ms = report.wall_ms.wrapping_sub(wall_ms) as i64;
        self.sample_clock(from.node, report);
        self.note_followers_store(from, report.is_read_only);
        if let Some(missing) = report.missing {
            self.take_missing(from.node, missing, report);
        } else if let Some(follower) = self.follower_mut(from.node)
            && report.stored > follower.stored
        {
            (follower.stored, follower.stored_in) = (report.stored, round);
            follower.stalled = 0;
            follower.next = follower.next.max(report.stored + 1);
            while follower
                .inflight
                .front()
                .is_some_and(|&upto| upto <= report.stored)
            {
                follower.inflight.pop_front();
            }
            if follower.inflight.is_empty() {
                follower.grace = 0;
            }
            let (by, upto) = (from.node, report.stored);
            self.trace(|| Event::Acked { by, upto });
        }
        self.settle_pace(from.node);
        self.advance();
        self.confirm_reads();
        self.drive_handover();
    }

    /// Goes from probing to streaming, or from a snapshot to probing, when a report shows that it is time.
    fn settle_pace(&mut self, node: NodeId) {
        let commit = self.commit;
        let Some(follower) = self.follower_mut(node) else {
            return;
        };
        let stored = follower.stored;
        follower.catches_up &= stored < commit;
        match &follower.pace {
            Pace::Probe { .. } if stored + 1 >= follower.next => {
                follower.pace = Pace::Stream;
                follower.unapplied = Unapplied::default();
                follower.inflight.clear();
            }
            Pace::Snapshot(outgoing) if outgoing.is_behind(stored) => {
                let id = outgoing.id;
                follower.pace = Pace::Probe { sent: false };
                follower.next = stored + 1;
                follower.catches_up = true;
                self.out.push(Effect::SnapshotClose { id });
            }
            _ => {}
        }
    }

    fn take_missing(&mut self, node: NodeId, missing: Missing, report: &Report) {
        let Some(follower) = self.follower_mut(node) else {
            return;
        };
        if matches!(follower.pace, Pace::Snapshot(_)) || follower.is_read_only {
            return;
        }
        if missing.snapshot {
            follower.stored = 0;
            return self.begin_snapshot(node);
        }
        // Entries that it had stored are gone after a crash of its machine, or after a rollback that no witness has noticed.
        let is_unaware = report.nonce.is_none()
            && report.round > follower.stored_in
            && missing.behind < missing.before
            && missing.before <= follower.stored;
        if report.nonce.is_some() || is_unaware {
            follower.stored = follower.stored.min(missing.behind);
        }
        let next = (missing.behind + 1).max(follower.stored + 1);
        let is_news = missing.before + 1 >= next && next < follower.next
            || missing.before + 1 == follower.next;
        if is_news {
            follower.next = next;
            follower.inflight.clear();
            follower.pace = Pace::Probe { sent: false };
        }
        if is_unaware {
            self.notice(Event::EntriesLost { node });
        }
    }

    /// Commits what enough replicas have stored, as far as this term's entries reach (rule 3).
    pub(super) fn advance(&mut self) {
        let own = self.own_stored();
        let Role::Leader(leadership) = &self.role else {
            return;
        };
        let stored = |member: Member| self.stored_by(leadership, member, own);
        // The leader has to store what it commits, even if the configuration leaves it out.
        let upto = self.log.configuration().committed(stored).min(own);
        let upto = if self.breaks(Mutation::ApplyUncommitted) {
            self.log.last().index
        } else {
            upto
        };
        let of_this_term = self.log.term_at(upto) == Some(self.state.term);
        if upto > self.commit && (of_this_term || self.breaks(Mutation::CommitOlderTerms)) {
            self.raise_commit(upto);
            if let Some(upto) = self.log.id_at(upto) {
                self.trace(|| Event::Committed { upto });
            }
            self.apply();
            self.confirm_reads();
        }
        self.configuration_committed();
        self.acknowledge();
    }

    /// Entries that the leader itself has stored.
    pub(super) fn own_stored(&self) -> Index {
        if self.breaks(Mutation::CountUnsynced) {
            return self.log.last().index;
        }
        self.appends.stored()
    }

    pub(super) fn stored_by(&self, leadership: &Leadership, member: Member, own: Index) -> Index {
        if member == self.me {
            return own;
        }
        let follower = leadership.followers.get(&member.node);
        follower
            .filter(|follower| follower.member == member)
            .map_or(0, |follower| follower.counted())
    }
}
