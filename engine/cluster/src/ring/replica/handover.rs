//! Leadership transfer (handover): choosing a successor, requesting that it campaign, and handling its response (rule 7).

use super::leadership::{FollowerProgress, Leadership};
use super::{Replica, Role};
use crate::ring::ids::NodeId;
use crate::ring::membership::Member;
use crate::ring::message::Body;
use trilith_store::sorted::{SortedMap, sort_short};

/// The number of election timeouts after which an incomplete handover is cancelled.
const MAX_HANDOVER_ELECTION_TIMEOUTS: u64 = 2;

pub(super) struct Handover {
    pub to: NodeId,
    pub deadline_ms: u64,
    pub is_campaign_requested: bool,
}

/// A follower's eligibility for leadership, derived from the health of its node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Eligibility {
    /// The follower may become leader.
    Eligible,
    /// The follower has failed repeatedly, and takes over only from a leader that has to leave (rule 20).
    OnProbation,
    /// The follower is reachable from other members but not from this node, and can still vote for a successor. Reported
    /// only while this node's disk has stalled, because the blocked thread may be the one that serves the follower's
    /// connection.
    IndirectlyReachable,
    /// The follower must not lead, but can vote.
    Ineligible,
    /// The follower must not lead, and may be unable to persist a vote.
    Unwritable,
}

impl Leadership {
    /// The median offset of the members' wall clocks from the leader's.
    fn median_skew_ms(&self) -> i64 {
        let skews = self.followers.values().map(|follower| follower.skew_ms);
        let mut skews: Vec<i64> = skews.chain([0]).collect();
        sort_short(&mut skews, |&skew| skew);
        skews[skews.len() / 2]
    }
}

impl Replica {
    /// Updates each follower's eligibility for leadership. Followers missing from `by_node` are
    /// [eligible](Eligibility::Eligible).
    pub fn set_eligibility(&mut self, by_node: &SortedMap<NodeId, Eligibility>) {
        if let Role::Leader(leadership) = &mut self.role {
            for follower in leadership.followers.values_mut() {
                let eligibility = by_node.get(&follower.member.node);
                follower.eligibility = eligibility.copied().unwrap_or(Eligibility::Eligible);
            }
        }
    }

    pub(super) fn hand_over(&mut self, to: Option<NodeId>) {
        let best = to.or_else(|| self.best_successor());
        let now_ms = self.now.monotonic_ms;
        let deadline_ms =
            now_ms + MAX_HANDOVER_ELECTION_TIMEOUTS * self.options.election_timeout_ms;
        let is_staying = best.is_some_and(|to| self.log.configuration().is_incoming_voter(to));
        let Role::Leader(leadership) = &mut self.role else {
            return;
        };
        if let Some(to) = best
            && is_staying
            && to != self.me.node
            && leadership.handover.is_none()
        {
            leadership.handover = Some(Handover {
                to,
                deadline_ms,
                is_campaign_requested: false,
            });
            leadership.has_tried_handover = true;
            self.drive_handover();
        }
    }

    /// Returns the reachable, eligible voter with the most entries. Voters that have declined a handover rank last.
    pub(super) fn best_successor(&self) -> Option<NodeId> {
        use Eligibility::{Eligible, OnProbation};
        let candidates = self.followers().filter(|follower| {
            self.configuration().is_incoming_voter(follower.member.node)
                && follower.can_acknowledge()
                && matches!(follower.eligibility, Eligible | OnProbation)
                && self.is_reachable(follower)
        });
        let best = candidates.max_by_key(|peer| {
            (
                !peer.has_declined_handover,
                peer.eligibility == Eligible,
                peer.stored,
            )
        })?;
        Some(best.member.node)
    }

    pub(super) fn is_reachable(&self, follower: &FollowerProgress) -> bool {
        let cutoff_ms = self.liveness_cutoff_ms();
        matches!(follower.last_seen_ms, Some(seen_ms) if seen_ms + follower.timeout_extension_ms >= cutoff_ms)
    }

    /// Requests that the successor campaign, once it has all entries and no write is pending. A leader with a stalled disk
    /// does not wait for its writes, which may never finish: the successor's log determines their outcome.
    pub(super) fn drive_handover(&mut self) {
        let (last, is_stalled) = (self.log.last().index, self.disk.is_stalled);
        let Role::Leader(leadership) = &mut self.role else {
            return;
        };
        let Some(handover) = &mut leadership.handover else {
            return;
        };
        if let Some(follower) = leadership.followers.get(&handover.to)
            && follower.stored >= last
            && (is_stalled || leadership.writes.is_empty())
            && !handover.is_campaign_requested
        {
            let member = follower.member;
            handover.is_campaign_requested = true;
            self.request_campaign(member);
        }
    }

    /// Sends a handover request, which ends this leader's lease.
    pub(super) fn request_campaign(&mut self, successor: Member) {
        if let Some(leadership) = self.leadership_mut() {
            leadership.read_rounds.lease.surrender();
        }
        self.send(successor, Body::Handover);
    }

    /// The successor that has been requested to campaign, if any. Nothing is appended meanwhile: a successor that lacked the
    /// newest entry would depose this leader and then lose the election.
    pub(super) fn campaigning_successor(&self) -> Option<NodeId> {
        let handover = self.leadership()?.handover.as_ref()?;
        handover.is_campaign_requested.then_some(handover.to)
    }

    /// Makes this replica decline handovers from now on, because its node is shutting down.
    pub fn set_stopping(&mut self) {
        self.is_stopping = true;
    }

    /// Campaigns at the leader's request.
    pub(super) fn handle_handover(&mut self, from: Member) {
        // Releases before 0.2.0 cannot decode this response, so such a leader would accept no writes until the handover
        // timed out.
        if (self.is_stopping || self.disk.is_stalled) && self.supports_semantics_v4 {
            return self.send(from, Body::HandoverDeclined);
        }
        if self.may_campaign() && self.is_leader_eligible() && !self.is_leader() {
            self.promise.release();
            self.campaign(false, true);
        }
    }

    /// Cancels the handover, because the successor will not campaign.
    pub(super) fn handle_handover_declined(&mut self, from: NodeId) {
        let Role::Leader(leadership) = &mut self.role else {
            return;
        };
        leadership.handover.take_if(|handover| handover.to == from);
        if let Some(follower) = leadership.followers.get_mut(&from) {
            follower.has_declined_handover = true;
        }
    }

    pub(super) fn expire_handover(&mut self) {
        let now_ms = self.now.monotonic_ms;
        if let Role::Leader(leadership) = &mut self.role {
            let handover = &mut leadership.handover;
            handover.take_if(|handover| handover.deadline_ms <= now_ms);
        }
    }

    /// Returns the node to hand over to before a change to the voters `nodes` removes this leader. Without a handover, the
    /// range would have no leader until the next election. `None` if no node can take over, or if a handover has already
    /// been attempted.
    pub fn successor_among(&self, nodes: &[NodeId]) -> Option<NodeId> {
        let leadership = self.leadership()?;
        let configuration = self.log.configuration();
        let may_try = !nodes.contains(&self.me.node) && !leadership.has_tried_handover;
        let median = leadership.median_skew_ms();
        let can_take_over = |node: &&NodeId| {
            configuration.is_incoming_voter(**node)
                && self.is_eligible_successor(leadership, **node, median)
        };
        let successor = nodes.iter().find(can_take_over);
        successor.copied().filter(|_| may_try)
    }

    /// Whether leadership should be transferred to the preferred voter, which is reachable and eligible.
    pub fn should_hand_over(&self) -> bool {
        let Role::Leader(leadership) = &self.role else {
            return false;
        };
        let voters = &self.log.configuration().voters.members;
        let preferred = voters.first().map(|member| member.node);
        let median = leadership.median_skew_ms();
        preferred.is_some_and(|node| {
            node != self.me.node && self.is_eligible_successor(leadership, node, median)
        })
    }

    /// Whether a follower is reachable, healthy, writable and not lossy, and has a clock close to the members' median.
    fn is_eligible_successor(
        &self,
        leadership: &Leadership,
        node: NodeId,
        median_skew_ms: i64,
    ) -> bool {
        leadership.followers.get(&node).is_some_and(|follower| {
            let is_eligible =
                follower.can_acknowledge() && follower.eligibility == Eligibility::Eligible;
            is_eligible && !self.is_skewed(follower, median_skew_ms) && self.is_reachable(follower)
        })
    }

    fn is_skewed(&self, follower: &FollowerProgress, median_skew_ms: i64) -> bool {
        follower.skew_ms.abs_diff(median_skew_ms) > self.options.max_skew_ms
    }

    /// The followers whose clocks are too skewed for them to keep leadership. Empty unless this replica is the leader.
    pub fn skewed_followers(&self) -> Vec<NodeId> {
        let Role::Leader(leadership) = &self.role else {
            return Vec::new();
        };
        let median = leadership.median_skew_ms();
        let is_skewed = |follower: &&FollowerProgress| self.is_skewed(follower, median);
        let skewed = self.followers().filter(is_skewed);
        skewed.map(|follower| follower.member.node).collect()
    }

    /// Once a second, transfers leadership to the preferred leader or, if this node's clock is skewed, to any eligible
    /// voter.
    pub(super) fn check_leader_placement(&mut self) {
        let (now_ms, skew_ms) = (self.now.monotonic_ms, self.options.max_skew_ms);
        let last = self.log.last().index;
        let configuration = self.log.configuration();
        let Role::Leader(leadership) = &mut self.role else {
            return;
        };
        if now_ms < leadership.next_placement_check_ms || leadership.handover.is_some() {
            return;
        }
        leadership.next_placement_check_ms = now_ms + 1000;
        let median = leadership.median_skew_ms();
        // `check_disk` handles the handover in these cases.
        if self.is_read_only || self.disk.is_stalled {
            return;
        }
        let is_own_clock_skewed = median.unsigned_abs() > skew_ms;
        let Role::Leader(leadership) = &self.role else {
            return;
        };
        let can_take_over = |&node: &NodeId| {
            let follower = leadership.followers.get(&node);
            let has_all = follower.is_some_and(|follower| follower.stored >= last);
            node != self.me.node && has_all && self.is_eligible_successor(leadership, node, median)
        };
        let mut voters = configuration.voters.members.iter().map(|voter| voter.node);
        let to = match is_own_clock_skewed {
            true => voters.find(can_take_over),
            false => voters.next().filter(can_take_over),
        };
        if to.is_some() && !configuration.is_joint() {
            self.hand_over(to);
        }
    }
}
