//! Which followers can confirm a leadership for strong reads, without a heartbeat round of all replicas (rule 5).

use super::Replica;
use super::leadership::FollowerProgress;
use crate::ring::effect::{Now, ReadLevel};
use crate::ring::ids::{LogId, Term};
use crate::ring::membership::Member;
use crate::ring::meta::ReadMode;

impl Replica {
    /// The most responsive follower whose confirmation completes the quorum for a read at `level`. `None` if this replica
    /// does not lead, if the read needs no confirmation, or if no such follower responds within a heartbeat interval.
    pub fn fastest_confirmer(&self, now: Now, level: ReadLevel) -> Option<Member> {
        let leadership = self.leadership()?;
        let configuration = self.log.configuration();
        let needs_confirmation = !self.may_be_stale(level)
            && !matches!(level, ReadLevel::Strong { min_replicas: 1.. })
            && self.reads.mode != ReadMode::Lease
            && !configuration.has_leadership_confirmation_quorum(0, |member| member == self.me);
        let latency_ms = |follower: &FollowerProgress| follower.clock.latency_ms(now);
        let candidates = (leadership.followers.values())
            .filter(|follower| needs_confirmation && self.can_confirm_alone(follower, 0));
        // Among equally fast peers, each node prefers its successor, which spreads the load.
        let distance = |member: Member| member.node.0.wrapping_sub(self.me.node.0);
        let best = candidates.min_by_key(|it| (latency_ms(it), distance(it.member)))?;
        (latency_ms(best) < self.options.heartbeat_interval_ms).then_some(best.member)
    }

    /// Whether this leader and `follower` are a quorum for a read that needs `min_replicas`.
    pub(super) fn can_confirm_alone(&self, follower: &FollowerProgress, min_replicas: u8) -> bool {
        let responds = |member| member == self.me || member == follower.member;
        follower.can_acknowledge()
            && (self.log.configuration()).has_leadership_confirmation_quorum(min_replicas, responds)
    }

    /// Whether this replica is `incarnation`, and has helped elect no leader after that of `term`.
    pub fn confirms_term(&self, term: Term, incarnation: LogId) -> bool {
        self.state.term == term && self.me.incarnation == incarnation && self.may_confirm()
    }

    /// Whether this replica's term can be trusted: it has lost no vote, and can persist the next.
    pub(super) fn may_confirm(&self) -> bool {
        !self.state.may_have_lost_entries && !self.is_read_only && !self.is_terminated
    }
}
