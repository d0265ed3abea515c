//! Planned changes of the leader: choosing a successor, asking it to campaign, and its answer (rule 7).

use super::leadership::{Follower, Leadership};
use super::{Replica, Role};
use crate::ring::ids::NodeId;
use crate::ring::membership::Member;
use crate::ring::message::Body;
use trilith_store::sorted::{SortedMap, sort_short};

/// Election timeouts after which a handover that has not come about is called off.
const HANDOVER_PATIENCE: u64 = 2;

/// A handover of leadership that is under way.
pub(super) struct Handover {
    pub to: NodeId,
    pub until_ms: u64,
    pub asked: bool,
}

/// What the health of a follower's node means for its right to lead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// It may lead.
    Fit,
    /// It has failed repeatedly, and takes over only from a leader that has to leave (rule 20).
    OnProbation,
    /// Only other members reach it, so it can vote for one of them. This is reported only while this node's disk has
    /// stalled, because the thread that hangs may be the one that serves a connection.
    Detached,
    /// It must not lead, but can vote.
    Unfit,
    /// It must not lead, and may be unable to store a vote.
    Unwritable,
}

impl Leadership {
    /// How far the members' median clock is ahead of this one.
    fn median_skew_ms(&self) -> i64 {
        let skews = self.followers.values().map(|follower| follower.skew_ms);
        let mut skews: Vec<i64> = skews.chain([0]).collect();
        sort_short(&mut skews, |&skew| skew);
        skews[skews.len() / 2]
    }
}

impl Replica {
    /// Tells a leader which followers are not [fit](Standing::Fit).
    pub fn set_standings(&mut self, standings: &SortedMap<NodeId, Standing>) {
        if let Role::Leader(leadership) = &mut self.role {
            for follower in leadership.followers.values_mut() {
                let standing = standings.get(&follower.member.node);
                follower.standing = standing.copied().unwrap_or(Standing::Fit);
            }
        }
    }

    pub(super) fn hand_over(&mut self, to: Option<NodeId>) {
        let best = to.or_else(|| self.best_successor());
        let now_ms = self.now.monotonic_ms;
        let until_ms = now_ms + HANDOVER_PATIENCE * self.options.election_ms;
        let is_staying = best.is_some_and(|to| self.log.configuration().is_staying(to));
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
                until_ms,
                asked: false,
            });
            leadership.has_offered = true;
            self.drive_handover();
        }
    }

    /// The voter with the most entries, of those that are heard and could lead. One that has declined comes last.
    pub(super) fn best_successor(&self) -> Option<NodeId> {
        let Role::Leader(leadership) = &self.role else {
            return None;
        };
        let configuration = self.log.configuration();
        let heard = leadership.followers.values().filter(|follower| {
            configuration.is_staying(follower.member.node)
                && follower.nonce.is_none()
                && !follower.is_read_only
                && matches!(follower.standing, Standing::Fit | Standing::OnProbation)
                && self.has_heard(follower)
        });
        heard
            .max_by_key(|it| (!it.has_declined, it.standing == Standing::Fit, it.stored))
            .map(|follower| follower.member.node)
    }

    pub(super) fn has_heard(&self, follower: &Follower) -> bool {
        let since_ms = self
            .now
            .monotonic_ms
            .saturating_sub(self.options.election_ms);
        follower
            .heard_ms
            .is_some_and(|heard_ms| heard_ms + follower.slack_ms >= since_ms)
    }

    /// Asks the successor to campaign once it has all entries and no write is pending here. A stalled disk may never let
    /// the writes finish, so the successor's log decides them instead.
    pub(super) fn drive_handover(&mut self) {
        let (last, is_stalled) = (self.log.last().index, self.disk.is_stalled);
        let Role::Leader(leadership) = &mut self.role else {
            return;
        };
        let Some(handover) = &mut leadership.handover else {
            return;
        };
        let follower = leadership.followers.get(&handover.to);
        let ready = follower
            .filter(|follower| {
                follower.stored >= last && (is_stalled || leadership.writes.is_empty())
            })
            .map(|follower| follower.member);
        if let Some(member) = ready
            && !handover.asked
        {
            handover.asked = true;
            self.send(member, Body::Handover);
        }
    }

    /// The successor that has been asked to campaign. Nothing is appended meanwhile: it would lose the election for
    /// lack of that entry, after deposing this leader.
    pub(super) fn asked_successor(&self) -> Option<NodeId> {
        let Role::Leader(leadership) = &self.role else {
            return None;
        };
        let handover = leadership.handover.as_ref()?;
        handover.asked.then_some(handover.to)
    }

    /// Makes this replica decline handovers from now on, because its node is shutting down.
    pub fn set_stopping(&mut self) {
        self.is_stopping = true;
    }

    /// Campaigns at the leader's request.
    pub(super) fn take_handover(&mut self, from: Member) {
        // Earlier versions cannot decode this reply, and would accept no writes until the handover times out.
        if (self.is_stopping || self.disk.is_stalled) && self.is_upgraded {
            return self.send(from, Body::HandoverDeclined);
        }
        if self.may_campaign() && self.is_fit_to_lead() && !self.is_leader() {
            self.campaign(false, true);
        }
    }

    /// Goes on leading, as the successor will not campaign.
    pub(super) fn take_declined(&mut self, from: NodeId) {
        let Role::Leader(leadership) = &mut self.role else {
            return;
        };
        leadership.handover.take_if(|handover| handover.to == from);
        if let Some(follower) = leadership.followers.get_mut(&from) {
            follower.has_declined = true;
        }
    }

    pub(super) fn call_off_handover(&mut self) {
        let now_ms = self.now.monotonic_ms;
        if let Role::Leader(leadership) = &mut self.role {
            leadership
                .handover
                .take_if(|handover| handover.until_ms <= now_ms);
        }
    }

    /// The node that should take over from a leader that is not among `nodes`, before these become the voters: a leader
    /// that leaves while it leads leaves the range without one until another is elected. `None` if no node can take
    /// over, or once a handover was tried.
    pub fn successor_among(&self, nodes: &[NodeId]) -> Option<NodeId> {
        let Role::Leader(leadership) = &self.role else {
            return None;
        };
        let configuration = self.log.configuration();
        let may_try = !nodes.contains(&self.me.node) && !leadership.has_offered;
        let median = leadership.median_skew_ms();
        let can = |node: &&NodeId| {
            configuration.is_staying(**node) && self.could_lead(leadership, **node, median)
        };
        nodes.iter().find(can).copied().filter(|_| may_try)
    }

    /// Whether leadership should go to the voter that placement prefers, which is heard and can take over.
    pub fn has_better_leader(&self) -> bool {
        let Role::Leader(leadership) = &self.role else {
            return false;
        };
        let voters = &self.log.configuration().voters.members;
        let preferred = voters.first().map(|member| member.node);
        let median = leadership.median_skew_ms();
        preferred
            .is_some_and(|node| node != self.me.node && self.could_lead(leadership, node, median))
    }

    /// Whether a follower is heard and fit, has forgotten nothing, accepts entries, and has a clock close to the members'
    /// median.
    fn could_lead(&self, leadership: &Leadership, node: NodeId, median_skew_ms: i64) -> bool {
        leadership.followers.get(&node).is_some_and(|follower| {
            let is_sound = follower.nonce.is_none()
                && !follower.is_read_only
                && follower.standing == Standing::Fit;
            is_sound && !self.is_skewed(follower, median_skew_ms) && self.has_heard(follower)
        })
    }

    fn is_skewed(&self, follower: &Follower, median_skew_ms: i64) -> bool {
        follower.skew_ms.abs_diff(median_skew_ms) > self.options.skew_ms
    }

    /// The followers that would hand leadership back because of their clocks. Empty unless this is the leader.
    pub fn skewed_followers(&self) -> Vec<NodeId> {
        let Role::Leader(leadership) = &self.role else {
            return Vec::new();
        };
        let median = leadership.median_skew_ms();
        let skewed = self
            .followed()
            .filter(|follower| self.is_skewed(follower, median));
        skewed.map(|follower| follower.member.node).collect()
    }

    /// Once a second, hands leadership over if placement or the clocks call for it.
    pub(super) fn look_around(&mut self) {
        let (now_ms, skew_ms) = (self.now.monotonic_ms, self.options.skew_ms);
        let last = self.log.last().index;
        let configuration = self.log.configuration().clone();
        let Role::Leader(leadership) = &mut self.role else {
            return;
        };
        if now_ms < leadership.next_look_ms || leadership.handover.is_some() {
            return;
        }
        leadership.next_look_ms = now_ms + 1000;
        let median = leadership.median_skew_ms();
        // `review_disk` hands these over.
        if self.is_read_only || self.disk.is_stalled {
            return;
        }
        let is_off = median.unsigned_abs() > skew_ms;
        let Role::Leader(leadership) = &self.role else {
            return;
        };
        let can_take_it = |node: NodeId| {
            let follower = leadership.followers.get(&node);
            let has_all = follower.is_some_and(|follower| follower.stored >= last);
            has_all && self.could_lead(leadership, node, median)
        };
        let preferred = configuration
            .voters
            .members
            .first()
            .map(|member| member.node);
        let to_preferred = preferred.filter(|&node| node != self.me.node && can_take_it(node));
        let away = || {
            let voters = configuration
                .voters
                .members
                .iter()
                .map(|member| member.node);
            voters
                .into_iter()
                .find(|&node| node != self.me.node && can_take_it(node))
        };
        let to = if is_off { away() } else { to_preferred };
        if to.is_some() && !configuration.is_joint() {
            self.hand_over(to);
        }
    }
}
