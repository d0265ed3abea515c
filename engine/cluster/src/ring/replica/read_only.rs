//! A replica whose store accepts no writes at present, as its disk is full or its log is being repaired.
//!
//! Records that were handed out keep their order, and become durable when the store accepts writes again; until then
//! they count for nothing. So nothing has to be undone here, and nothing new is logged: no client's write, no leader's
//! entry, no vote. What was promised holds, and the state is read as before.

use std::sync::Arc;

use super::handover::Standing;
use super::leadership::Pace;
use super::{Replica, Role};
use crate::ring::effect::{Effect, Outcome, Refusal};
use crate::ring::entry::Entry;
use crate::ring::ids::Index;
use crate::ring::membership::Member;
use crate::ring::message::{Body, Message, Report};

impl Replica {
    /// Notes whether the store accepts writes.
    pub(super) fn note_read_only(&mut self, is_read_only: bool) {
        if std::mem::replace(&mut self.is_read_only, is_read_only) == is_read_only {
            return;
        }
        if is_read_only {
            self.unproven = None;
            self.give_up_writes();
            self.reads.drop_waiting(&mut self.out);
            self.disk.read_only_since_ms = self.now.monotonic_ms;
            if !self.may_read_alone() && self.is_only_member() {
                // No other log can replace these entries, so they need not wait for an election.
                self.commit_upto(self.appends.stored());
            }
        }
    }

    /// Answers pending writes as unknown. They may become durable here, or on replicas that have them.
    fn give_up_writes(&mut self) {
        let Role::Leader(leadership) = &mut self.role else {
            return;
        };
        for pending in std::mem::take(&mut leadership.writes).into_pending() {
            let (request, outcome) = (pending.request, Outcome::Unknown);
            self.out.push(Effect::Reply { request, outcome });
        }
    }

    /// Hands over, if a successor is sure to be elected without this replica's vote, which it cannot give.
    ///
    /// Disks of the same size fill up together, so only followers count that have had room since this one had none. A
    /// successor that is not elected would be left in a newer term, and its node without a leader.
    pub(super) fn hand_over_if_electable(&mut self) {
        if self.is_electable_by_those_heard_after(self.disk.read_only_since_ms) {
            self.hand_over(None);
        }
    }

    /// Whether the other replicas that have reported after this time are enough to elect one of them.
    fn is_electable_by_those_heard_after(&self, after_ms: u64) -> bool {
        let Role::Leader(leadership) = &self.role else {
            return false;
        };
        let since_ms = (self.now.monotonic_ms).saturating_sub(self.options.election_ms);
        let is_ahead = |member: Member| {
            let follower = leadership.followers.get(&member.node);
            follower.is_some_and(|follower| follower.ahead_ms >= Some(since_ms))
        };
        // A stalled follower still accepts entries, and a full one may not have reported to this leader yet.
        let can_store_vote = |member: Member| {
            leadership.followers.get(&member.node).is_some_and(|it| {
                it.standing != Standing::Unwritable && it.heard_ms.max(it.ahead_ms) > Some(after_ms)
            })
        };
        let votes = |member| {
            member != self.me
                && can_store_vote(member)
                && (self.reaches(leadership, member) || is_ahead(member))
        };
        let is_detached = |member: Member| {
            (leadership.followers.get(&member.node))
                .is_some_and(|it| it.standing == Standing::Detached && it.nonce.is_none())
        };
        (self.log.configuration()).elects(|member| votes(member) || is_detached(member))
            && (!self.disk.is_stalled || self.best_successor().is_some())
    }

    /// Refuses a request that needs a log entry while the store accepts none. If another replica can take over, that
    /// one may take the request.
    pub(super) fn check_writable(&self) -> Result<(), Outcome> {
        if !self.is_read_only {
            return Ok(());
        }
        if self.is_electable_by_those_heard_after(0) {
            return Err(Outcome::NotLeader(None));
        }
        Err(Outcome::Refused(Refusal::ReadOnly))
    }

    /// Whether a leader keeps leading though its own append is outstanding: it has committed an entry of its term, and
    /// its followers follow it in a term that is stored.
    pub(super) fn stays_read_only(&self) -> bool {
        matches!(&self.role, Role::Leader(leadership) if self.is_read_only && self.commit >= leadership.began_at)
    }

    /// Whether it is its range's only member, has applied every write, and cannot store its own election. Its state is
    /// then the newest there is, and is read without a leader.
    pub fn is_stranded(&self) -> bool {
        let last_write = || match &self.role {
            Role::Leader(leadership) => leadership.began_at - 1,
            _ => self.log.last().index,
        };
        self.is_read_only
            && !self.may_read_alone()
            && self.is_only_member()
            && self.applied.index >= last_write()
    }

    fn is_only_member(&self) -> bool {
        let (_, committed) = self.log.configuration_at(self.commit);
        !self.state.void
            && self.votes_alone()
            && committed.has_one_member()
            && committed == self.log.configuration()
    }

    /// Whether a leader ignores a message's newer term: it could not store it, and as long as enough replicas confirm
    /// the current term, no replica leads in another.
    pub(super) fn stays_in_term(&self, message: &Message) -> bool {
        self.stays_read_only() && !matches!(message.body, Body::Append(_) | Body::Chunk(_))
    }

    /// Notes that a follower has left for a newer term. It does not come back, but its vote counts for a successor:
    /// otherwise a range whose other followers have room again would keep this leader, and take no writes.
    pub(super) fn note_ahead(&mut self, message: &Message) {
        let now_ms = self.now.monotonic_ms;
        if let Body::Report(report) = &message.body
            && !report.is_read_only
            && let Some(follower) = self.follower_mut(message.from.node)
            && follower.member == message.from
        {
            follower.ahead_ms = Some(now_ms);
        }
    }

    /// Whether an entry that a read waits for may not be applied here for now: it cannot be stored, or memory is full.
    pub(super) fn lacks(&self, index: Index) -> bool {
        self.is_read_only && index > self.applied.index
    }

    /// Those of a leader's entries that are already here.
    pub(super) fn known_of<'a>(&self, entries: &'a [Arc<Entry>]) -> &'a [Arc<Entry>] {
        let is_here = |entry: &&Arc<Entry>| {
            let forgotten = entry.index <= self.log.before().index;
            forgotten || self.log.term_at(entry.index) == Some(entry.term)
        };
        &entries[..entries.iter().take_while(is_here).count()]
    }

    /// Sends a message in a term that is not stored yet, and will not be for now: only what promises nothing is sent,
    /// so that a leader knows not to send entries here, and reads can ask for an index. Everything else is dropped.
    pub(super) fn send_without_promise(&mut self, mut message: Message) {
        match &mut message.body {
            Body::Report(report) => {
                *report = Report {
                    stored: 0,
                    round: 0,
                    missing: None,
                    ..*report
                };
            }
            Body::AskIndex { .. } => {}
            _ => return,
        }
        self.send_message(message);
    }

    /// Notes, at the leader, whether a follower's store accepts writes.
    pub(super) fn note_followers_store(&mut self, from: Member, is_read_only: bool) {
        let Some(follower) = self.follower_mut(from.node) else {
            return;
        };
        if std::mem::replace(&mut follower.is_read_only, is_read_only) == is_read_only {
            return;
        }
        follower.next = follower.stored + 1;
        follower.inflight.clear();
        let before = std::mem::replace(&mut follower.pace, Pace::Probe { sent: false });
        if let Pace::Snapshot(outgoing) = before {
            self.out.push(Effect::SnapshotClose { id: outgoing.id });
        }
    }
}
