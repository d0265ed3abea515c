//! Membership and quorum changes, one at a time, by joint consensus (rule 8).

use super::{Mutation, Replica, Role};
use crate::ring::effect::{ConfigChange, InvalidRequest, Outcome, Rejection};
use crate::ring::entry::Content;
use crate::ring::ids::{Index, LogId, NodeId, RequestId};
use crate::ring::membership::{Configuration, Member, Voters};
use crate::ring::message::Body;
use crate::ring::quorum::Quorum;

/// The number of removal notices sent to a removed member. A member that misses them all probes for its membership.
const REMOVAL_NOTICE_COUNT: u32 = 5;

/// The number of election timeouts for which a removed leader keeps serving its pending requests. Requests still pending
/// after that are waiting for a busy disk or lost replicas, and another leader should take over.
const MAX_DRAIN_ELECTION_TIMEOUTS: u64 = 5;

/// A learner may be promoted to voter once it is within this many entries of the log's end.
const MAX_LEARNER_LAG: Index = 64;

impl Replica {
    pub(super) fn propose_change(&mut self, request: RequestId, change: ConfigChange) {
        match self.plan_change(change) {
            Err(outcome) => self.reply(request, outcome),
            Ok(None) => {
                let configuration = self.log.configuration().clone();
                self.reply(request, Outcome::ConfigChanged(configuration));
            }
            Ok(Some(next)) => {
                let at = self.append_configuration(&next);
                if let Role::Leader(leadership) = &mut self.role {
                    leadership.handover = None;
                    leadership.change = Some((at.index, request));
                }
            }
        }
    }

    /// Returns the configuration to append for a change; `None` if the change is a no-op.
    fn plan_change(&self, change: ConfigChange) -> Result<Option<Configuration>, Outcome> {
        let Role::Leader(leadership) = &self.role else {
            return Err(Outcome::NotLeader(self.follower_state.leader()));
        };
        // A change cancels a leadership transfer whose target has not been asked to campaign yet. The transfer may be
        // waiting for a write that needs a dead replica, which this change may replace.
        let is_handing_over = self.campaigning_successor().is_some();
        // A removed leader may never learn that its change was committed, and would wait for it indefinitely.
        let busy = is_handing_over
            || leadership.removed_since_ms.is_some()
            || self.is_read_only
            || self.log.configuration().is_joint()
            || self.log.config_index() > self.failover_safe_index()
            || self.commit < leadership.term_start;
        if busy {
            return Err(Outcome::Rejected(Rejection::ChangeInProgress));
        }
        let current = self.log.configuration();
        let next = match change {
            ConfigChange::Learners { add, remove } => self.with_learners(&add, &remove)?,
            ConfigChange::Voters { nodes, quorum } => self.with_voters(&nodes, quorum)?,
            ConfigChange::Semantics(semantics) => Configuration {
                semantics: semantics.max(current.semantics),
                ..current.clone()
            },
        };
        Ok((next != *current).then_some(next))
    }

    fn with_learners(&self, add: &[NodeId], remove: &[NodeId]) -> Result<Configuration, Outcome> {
        let mut next = self.log.configuration().clone();
        next.learners
            .retain(|learner| !remove.contains(&learner.node));
        let incarnation = self.next_id();
        for &node in add {
            if next.member(node).is_none() {
                next.learners.push(Member { node, incarnation });
            }
        }
        Ok(next)
    }

    fn with_voters(&self, nodes: &[NodeId], quorum: Quorum) -> Result<Configuration, Outcome> {
        let current = self.log.configuration();
        let invalid = |reason| Err(Outcome::Rejected(Rejection::Invalid(reason)));
        if nodes.len() != usize::from(quorum.replica_count()) {
            return invalid(InvalidRequest::WrongNumberOfVoters);
        }
        let mut members = Vec::with_capacity(nodes.len());
        for &node in nodes {
            let Some(member) = current.member(node) else {
                return invalid(InvalidRequest::NotALearner);
            };
            if members.contains(&member) {
                return invalid(InvalidRequest::DuplicateNode);
            }
            if !current.is_voter(node) && !self.has_caught_up(node) {
                return Err(Outcome::Rejected(Rejection::ChangeInProgress));
            }
            members.push(member);
        }
        let mut learners = current.learners.clone();
        learners.retain(|learner| !members.contains(learner));
        let voters = Voters { members, quorum };
        // If only the order of preferred leaders changes, the quorums are the same, and joint consensus is unnecessary.
        let is_joint =
            !voters.is_equivalent(&current.voters) && !self.has_mutation(Mutation::ChangeAtOnce);
        let outgoing = is_joint.then(|| current.voters.clone());
        Ok(Configuration {
            learners,
            voters,
            outgoing,
            semantics: current.semantics,
        })
    }

    /// Whether a learner is close enough to the log's end to become a voter without delaying commits.
    pub fn has_caught_up(&self, node: NodeId) -> bool {
        self.follower(node).is_some_and(|follower| {
            // In a short log, even a learner that still waits for its snapshot is close to the end.
            let has_data = follower.stored >= follower.member.incarnation.index;
            let is_close = follower.stored + MAX_LEARNER_LAG >= self.log.last().index;
            has_data && is_close && follower.can_acknowledge() && self.is_reachable(follower)
        })
    }

    /// Removes a learner whose replica is reported as destroyed. This happens if a configuration that was later overwritten
    /// had created another incarnation on the same node. The next learner added there is newer than both incarnations.
    pub(super) fn handle_destroyed_learner(&mut self, learner: Member) {
        if !self.log.configuration().learners.contains(&learner) {
            return;
        }
        let removal = ConfigChange::Learners {
            add: Vec::new(),
            remove: vec![learner.node],
        };
        if let Ok(Some(next)) = self.plan_change(removal) {
            self.append(Content::from(&next));
        }
    }

    /// Advances a membership change once its latest configuration is committed. Any leader does so, regardless of which one
    /// started the change.
    pub(super) fn advance_change(&mut self) {
        let at = self.log.config_index();
        if at > self.failover_safe_index() || self.commit < self.term_start() {
            return;
        }
        let configuration = self.log.configuration().clone();
        if configuration.is_joint() {
            // During a leadership transfer, the next leader leaves the joint configuration instead.
            if self.campaigning_successor().is_none() {
                self.leave_joint(&configuration);
            }
            return;
        }
        let change = match &mut self.role {
            Role::Leader(leadership) => leadership.change.take_if(|(index, _)| *index <= at),
            _ => return,
        };
        if let Some((_, request)) = change {
            self.reply(request, Outcome::ConfigChanged(configuration.clone()));
        }
        self.leave_when_drained();
    }

    /// Destroys a leader that a committed configuration excludes, once no write is pending or the drain timeout has
    /// expired.
    pub(super) fn leave_when_drained(&mut self) {
        let configuration = self.log.configuration();
        if configuration.member(self.me.node) == Some(self.me)
            || self.failover_safe_index() < self.log.config_index()
            || self.commit < self.term_start()
        {
            return;
        }
        let now_ms = self.now.monotonic_ms;
        let timeout_ms = MAX_DRAIN_ELECTION_TIMEOUTS * self.options.election_timeout_ms;
        let Role::Leader(leadership) = &mut self.role else {
            return;
        };
        let since_ms = *leadership.removed_since_ms.get_or_insert(now_ms);
        if leadership.writes.is_empty() || now_ms >= since_ms + timeout_ms {
            let configuration = configuration.clone();
            self.leave_range(&configuration);
        }
    }

    /// Returns an id for the current configuration: its index (0 for the initial one), paired with the term of the entry at
    /// `failover_safe_index`. Later configurations compare greater. `None` if a failover could still undo the configuration,
    /// or if this replica is new and has no configuration yet.
    pub(super) fn failover_safe_configuration_id(&self) -> Option<LogId> {
        let (failover_safe_index, index) = (self.failover_safe_index(), self.log.config_index());
        let term = self.log.term_at(failover_safe_index)?;
        let is_known = !self.log.configuration().voters.members.is_empty();
        (is_known && index <= failover_safe_index).then_some(LogId { term, index })
    }

    /// The index up to which every future leader has all entries. This is the commit index if acknowledged writes survive a
    /// failover (W + E > N); with other quorums, only the leader can compute the index.
    pub(super) fn failover_safe_index(&self) -> Index {
        if self.log.configuration().writes_survive_failover() {
            return self.commit;
        }
        let Role::Leader(leadership) = &self.role else {
            return 0;
        };
        let own = self.local_durable_index();
        let stored = |member: Member| self.durable_index_of(leadership, member, own);
        let secured = self.log.configuration().failover_safe_index(stored);
        secured.min(self.commit)
    }

    /// The index of the first entry of this leader's term; `Index::MAX` on any other replica.
    pub(super) fn term_start(&self) -> Index {
        let leadership = self.leadership();
        leadership.map_or(Index::MAX, |leadership| leadership.term_start)
    }

    fn leave_joint(&mut self, joint: &Configuration) {
        let at = self.append_configuration(&joint.leave_joint());
        if let Role::Leader(leadership) = &mut self.role
            && let Some((index, _)) = &mut leadership.change
        {
            *index = at.index;
        }
    }

    /// Appends a configuration. Once it is committed, the removed members are notified, so that their clients' reads do not
    /// wait for entries that will never arrive.
    fn append_configuration(&mut self, next: &Configuration) -> LogId {
        let (staying, me) = (next.members(), self.me);
        let mut removed = self.log.configuration().members();
        removed.retain(|member| *member != me && !staying.contains(member));
        if let Role::Leader(leadership) = &mut self.role {
            let notice = |member| (member, REMOVAL_NOTICE_COUNT);
            let notices = removed.into_iter().map(notice);
            leadership.removal_notices.extend(notices);
        }
        self.append(Content::from(next))
    }

    /// Requests that the most up-to-date voter campaign, and destroys this removed replica.
    fn leave_range(&mut self, configuration: &Configuration) {
        let stored = |member: &Member| self.follower(member.node).map_or(0, |peer| peer.stored);
        let voters = configuration.voters.members.iter().copied();
        let successor = voters.rev().max_by_key(stored);
        self.notify_removed_members();
        self.heartbeat();
        if let Some(successor) = successor {
            self.request_campaign(successor);
        }
        self.destroy();
    }

    /// Sends removal notices to the members that a committed change has removed.
    pub(super) fn notify_removed_members(&mut self) {
        let has_notices = (self.leadership()).is_some_and(|it| !it.removal_notices.is_empty());
        if !has_notices || self.log.configuration().is_joint() {
            return;
        }
        let Some(at) = self.failover_safe_configuration_id() else {
            return;
        };
        let Role::Leader(leadership) = &mut self.role else {
            return;
        };
        let notices = &mut leadership.removal_notices;
        for (_, remaining) in notices.iter_mut() {
            *remaining = remaining.saturating_sub(1);
        }
        let recipients: Vec<Member> = notices.iter().map(|&(member, _)| member).collect();
        notices.retain(|&(_, remaining)| remaining > 0);
        for member in recipients {
            self.send(member, Body::Removed { at });
        }
    }
}
