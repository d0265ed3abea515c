//! Changes of members and quorums, one at a time, through a joint configuration (rule 8).

use super::{Mutation, Replica, Role};
use crate::ring::effect::{Change, Invalid, Outcome, Refusal};
use crate::ring::entry::Content;
use crate::ring::ids::{Index, LogId, NodeId, RequestId};
use crate::ring::membership::{Configuration, Member, Voters};
use crate::ring::message::Body;
use crate::ring::quorum::Quorum;

/// How often members that were removed are told so; one that misses every message asks.
const TELL_TIMES: u32 = 5;

/// Election timeouts for which a removed leader still answers pending requests. Others should take over by then: what
/// is pending waits for a disk that is busy, or for replicas that are gone.
const LEAVING_PATIENCE: u64 = 5;

/// A learner may vote once it is within this many entries of the log's end.
const CAUGHT_UP_WITHIN: Index = 64;

impl Replica {
    pub(super) fn change(&mut self, request: RequestId, change: Change) {
        match self.plan(change) {
            Err(outcome) => self.reply(request, outcome),
            Ok(None) => {
                let configuration = self.log.configuration().clone();
                self.reply(request, Outcome::Changed(configuration));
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

    /// The configuration to append for a change; `None` if nothing has to change.
    fn plan(&self, change: Change) -> Result<Option<Configuration>, Outcome> {
        let Role::Leader(leadership) = &self.role else {
            return Err(Outcome::NotLeader(self.following.leader()));
        };
        // A handover that still waits, perhaps for a write that a lost replica keeps from being acknowledged, gives
        // way: the change may be what replaces that replica.
        let hands_over = self.asked_successor().is_some();
        // A leader that is no longer a member may never hear that a change of its own was committed, and would wait for
        // it.
        let busy = hands_over
            || leadership.out_since_ms.is_some()
            || self.is_read_only
            || self.log.configuration().is_joint()
            || self.log.configured_at() > self.secured()
            || self.commit < leadership.began_at;
        if busy {
            return Err(Outcome::Refused(Refusal::Changing));
        }
        let current = self.log.configuration();
        let next = match change {
            Change::Learners { add, remove } => self.with_learners(&add, &remove)?,
            Change::Voters { nodes, quorum } => self.with_voters(&nodes, quorum)?,
            Change::Semantics(semantics) => Configuration {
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
        for &node in add {
            if next.member(node).is_some() {
                continue;
            }
            next.learners.push(Member {
                node,
                incarnation: LogId {
                    term: self.state.term,
                    index: self.log.last().index + 1,
                },
            });
        }
        Ok(next)
    }

    fn with_voters(&self, nodes: &[NodeId], quorum: Quorum) -> Result<Configuration, Outcome> {
        let current = self.log.configuration();
        let invalid = |why| Err(Outcome::Refused(Refusal::Invalid(why)));
        if nodes.len() != usize::from(quorum.replicas()) {
            return invalid(Invalid::WrongNumberOfVoters);
        }
        let mut members = Vec::with_capacity(nodes.len());
        for &node in nodes {
            let Some(member) = current.member(node) else {
                return invalid(Invalid::NotALearner);
            };
            if members.contains(&member) {
                return invalid(Invalid::NamedTwice);
            }
            if !current.is_voter(node) && !self.has_caught_up(node) {
                return Err(Outcome::Refused(Refusal::Changing));
            }
            members.push(member);
        }
        let learners = current
            .learners
            .iter()
            .filter(|learner| !members.contains(learner))
            .copied()
            .collect();
        let voters = Voters { members, quorum };
        // Where only the order of preference changes, the same sets of members decide as before.
        let is_joint =
            !voters.are_those_of(&current.voters) && !self.breaks(Mutation::ChangeAtOnce);
        let outgoing = is_joint.then(|| current.voters.clone());
        Ok(Configuration {
            learners,
            voters,
            outgoing,
            semantics: current.semantics,
        })
    }

    /// Whether a learner is close enough to the log's end to vote without delaying the others.
    pub fn has_caught_up(&self, node: NodeId) -> bool {
        self.follower(node).is_some_and(|follower| {
            // In a short log, even a learner that still waits for its snapshot is close to the end.
            let has_data = follower.stored >= follower.member.incarnation.index;
            let is_close = follower.stored + CAUGHT_UP_WITHIN >= self.log.last().index;
            let counts = follower.nonce.is_none() && !follower.is_read_only;
            has_data && is_close && counts && self.has_heard(follower)
        })
    }

    /// Removes a learner whose replica is gone: a configuration that was overwritten meanwhile had begun another one on
    /// its node. The next learner that is added there is newer than both.
    pub(super) fn take_gone(&mut self, copy: Member) {
        if !self.log.configuration().learners.contains(&copy) {
            return;
        }
        let leave_out = Change::Learners {
            add: Vec::new(),
            remove: vec![copy.node],
        };
        if let Ok(Some(next)) = self.plan(leave_out) {
            self.append(Content::from(&next));
        }
    }

    /// Takes the next step of a change, once the last one is committed. Any leader does, whichever began the change.
    pub(super) fn configuration_committed(&mut self) {
        let at = self.log.configured_at();
        if at > self.secured() || self.commit < self.began_at() {
            return;
        }
        let configuration = self.log.configuration().clone();
        if configuration.is_joint() {
            // Otherwise the successor does it.
            if self.asked_successor().is_none() {
                self.leave_joint(&configuration);
            }
            return;
        }
        let change = match &mut self.role {
            Role::Leader(leadership) => leadership.change.take_if(|(index, _)| *index <= at),
            _ => return,
        };
        if let Some((_, request)) = change {
            self.reply(request, Outcome::Changed(configuration.clone()));
        }
        self.leave_when_done();
    }

    /// Destroys a leader that a committed configuration leaves out, once no write is pending or it has waited long
    /// enough.
    pub(super) fn leave_when_done(&mut self) {
        let configuration = self.log.configuration();
        let is_out = configuration.member(self.me.node) != Some(self.me);
        let is_committed = self.log.configured_at() <= self.secured();
        if !is_out || !is_committed || self.commit < self.began_at() {
            return;
        }
        let now_ms = self.now.monotonic_ms;
        let patience_ms = LEAVING_PATIENCE * self.options.election_ms;
        let Role::Leader(leadership) = &mut self.role else {
            return;
        };
        let since_ms = *leadership.out_since_ms.get_or_insert(now_ms);
        if leadership.writes.is_empty() || now_ms >= since_ms + patience_ms {
            let configuration = configuration.clone();
            self.leave_range(&configuration);
        }
    }

    /// The configuration entry that is in force for good: its index, 0 for the founding one, in the term of what is
    /// secured. Any later one compares greater. `None` if it may still be overwritten, or if this replica was added and
    /// has none yet.
    pub(super) fn secured_configuration(&self) -> Option<LogId> {
        let (secured, index) = (self.secured(), self.log.configured_at());
        let term = self.log.term_at(secured)?;
        let is_known = !self.log.configuration().voters.members.is_empty();
        (is_known && index <= secured).then_some(LogId { term, index })
    }

    /// The index up to which any leader elected next has every entry. A follower knows it only where writes survive: it
    /// is what is committed.
    pub(super) fn secured(&self) -> Index {
        if self.log.configuration().writes_survive() {
            return self.commit;
        }
        let Role::Leader(leadership) = &self.role else {
            return 0;
        };
        let own = self.own_stored();
        let stored = |member: Member| self.stored_by(leadership, member, own);
        self.log.configuration().secured(stored).min(self.commit)
    }

    fn began_at(&self) -> Index {
        match &self.role {
            Role::Leader(leadership) => leadership.began_at,
            _ => Index::MAX,
        }
    }

    fn leave_joint(&mut self, joint: &Configuration) {
        let at = self.append_configuration(&joint.left());
        if let Role::Leader(leadership) = &mut self.role
            && let Some((index, _)) = &mut leadership.change
        {
            *index = at.index;
        }
    }

    /// Members that `next` leaves out are told once it is committed, so that their clients' reads do not wait for entries
    /// that never come.
    fn append_configuration(&mut self, next: &Configuration) -> LogId {
        let (staying, me) = (next.members(), self.me);
        let mut gone = self.log.configuration().members();
        gone.retain(|member| *member != me && !staying.contains(member));
        if let Role::Leader(leadership) = &mut self.role {
            let told = gone.into_iter().map(|member| (member, TELL_TIMES));
            leadership.leaving.extend(told);
        }
        self.append(Content::from(next))
    }

    /// Asks another replica to take over, and destroys this one, which is no longer a member.
    fn leave_range(&mut self, configuration: &Configuration) {
        let stored = |member: &&Member| {
            self.follower(member.node)
                .map_or(0, |follower| follower.stored)
        };
        let successor = configuration
            .voters
            .members
            .iter()
            .rev()
            .max_by_key(stored)
            .copied();
        self.tell_removed_replicas();
        self.heartbeat();
        if let Some(successor) = successor {
            self.send(successor, Body::Handover);
        }
        self.destroy();
    }

    /// Tells members that a committed change has removed that their replicas are not needed any more.
    pub(super) fn tell_removed_replicas(&mut self) {
        let Some(at) = self.secured_configuration() else {
            return;
        };
        if self.log.configuration().is_joint() {
            return;
        }
        let Role::Leader(leadership) = &mut self.role else {
            return;
        };
        for (_, times) in &mut leadership.leaving {
            *times = times.saturating_sub(1);
        }
        let told: Vec<Member> = leadership
            .leaving
            .iter()
            .map(|&(member, _)| member)
            .collect();
        leadership.leaving.retain(|&(_, times)| times > 0);
        for member in told {
            self.send(member, Body::Removed { at });
        }
    }
}
