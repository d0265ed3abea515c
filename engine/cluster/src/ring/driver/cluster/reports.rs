//! The health reports that members exchange, from which reachability and eligibility for leadership are derived.

use std::sync::Arc;

use super::Cluster;
use super::leaders::PeerHealth;
use super::members::{MemberState, ReceivedReport};
use crate::ring::health::{Condition, HealthReport};
use crate::ring::ids::{NodeId, RangeId};
use crate::ring::lineage::WalPosition;
use crate::ring::meta::ClusterMap;
use crate::ring::mux::PeerClock;
use crate::ring::replica::{Eligibility, Mutation};
use trilith_store::sorted::{SortedMap, SortedSet};
use trilith_store::{Runtime, Storage};

impl MemberState {
    fn condition(&self) -> Option<Condition> {
        Some(self.last_report.as_ref()?.report.condition)
    }

    /// Discards the last report after the member has restarted.
    fn on_restart(&mut self) {
        let is_planned = self.condition() == Some(Condition::Stopping);
        self.probation.record_unavailable(!is_planned);
        self.last_report = None;
    }
}

impl<S: Storage, R: Runtime> Cluster<S, R> {
    /// Returns this node's most recently assessed condition.
    pub fn condition(&self) -> Condition {
        *self.condition.lock()
    }

    /// Sets the condition that this node reports, and returns whether it changed. `Stopping` is final.
    pub fn set_condition(&self, condition: Condition) -> bool {
        let mut current = self.condition.lock();
        *current != Condition::Stopping && std::mem::replace(&mut *current, condition) != condition
    }

    /// Records a node's report. Returns whether the node has restarted or its condition has changed.
    pub fn record_report(&self, from: NodeId, report: HealthReport) -> bool {
        let mut members = self.members.lock();
        let Some(member) = members.get_mut(&from) else {
            self.leaders.add_non_member(from);
            return false;
        };
        match member.last_report.as_ref().map(|received| &received.report) {
            Some(last) if last.run != report.run => member.on_restart(),
            Some(last) if last.monotonic_ms > report.monotonic_ms => return false,
            _ => {}
        }
        let has_changed = member.condition() != Some(report.condition);
        member.last_report = Some(ReceivedReport {
            report: Arc::new(report),
            at_ms: self.env.now_ms(),
        });
        has_changed
    }

    /// Records that a new process of a member has connected.
    pub fn record_restart(&self, node: NodeId) {
        if let Some(member) = self.members.lock().get_mut(&node) {
            member.on_restart();
        }
    }

    /// The reports of the members that are reachable now. Members of older versions send none.
    pub fn reports(&self) -> SortedMap<NodeId, Arc<HealthReport>> {
        let now_ms = self.env.now_ms();
        let since_ms = now_ms.saturating_sub(self.unreachable_timeout_ms());
        let members = self.members.lock();
        let current = members.iter().filter_map(|(&node, member)| {
            let last = member.last_report.as_ref()?;
            let is_current = last.at_ms > since_ms && !self.env.transport.is_disconnected(node);
            is_current.then(|| (node, Arc::clone(&last.report)))
        });
        current.collect()
    }

    /// Returns how long `node` has been unreachable from every member. The time counts only while this node
    /// continuously has reports from a majority.
    pub fn unreachable_for_ms(&self, node: NodeId) -> Option<u64> {
        let since_ms = self.members.lock().get(&node)?.unreachable_since_ms?;
        Some(self.env.now_ms().saturating_sub(since_ms))
    }

    /// Returns the voters that the leaders report as unreachable or no longer members. Returns `None` unless every range
    /// has a leader that reports to this node.
    pub fn unavailable_voters(&self) -> Option<SortedSet<NodeId>> {
        let (map, reports) = (self.map()?, self.reports());
        let (led, mut absent) = self.leaders.last_announcement();
        let mut led: SortedSet<RangeId> = led.into_iter().collect();
        for (node, member) in self.members.lock().iter() {
            if let Some(report) = reports.get(node) {
                led.extend(member.led.iter().map(|&(range, _)| range));
                absent.extend(&report.unavailable_voters);
            }
        }
        // The placement table has no row for the meta range, which needs a leader too.
        (led.len() > map.table.rows().len()).then(|| absent.into_iter().collect())
    }

    /// Updates each member's reachability and probation, and returns their health.
    pub(super) fn assess_members(
        &self,
        map: &ClusterMap,
        unreachable: &SortedSet<NodeId>,
    ) -> PeerHealth {
        let (now_ms, reports) = (self.env.now_ms(), self.reports());
        // Require a majority, as a partitioned node would otherwise count all others as failed.
        let has_reported = |node: &NodeId| *node == self.env.id || reports.contains_key(node);
        let has_majority = 2 * map.active().filter(has_reported).count() > map.active().count();
        let is_stalled = self.condition() == Condition::Stalled;
        let mut peers = PeerHealth::default();
        for (&node, member) in self.members.lock().iter_mut() {
            let is_reachable =
                has_reported(&node) || reports.values().any(|report| report.reaches(node));
            let since_ms = member.unreachable_since_ms.or(Some(now_ms));
            member.unreachable_since_ms = since_ms.filter(|_| has_majority && !is_reachable);

            let condition = member.condition();
            if unreachable.contains(&node)
                || condition.is_some_and(|reported| !reported.is_leader_eligible())
            {
                let is_failure = has_majority && condition != Some(Condition::Stopping);
                member.probation.record_unavailable(is_failure);
            } else if condition.is_some() && member.probation.record_leader_eligible(now_ms) {
                tracing::warn!(
                    node = %format_args!("{node:016x}"),
                    failures = member.probation.failure_count,
                    wait_s = member.probation.duration_ms() / 1000,
                    "member has failed repeatedly, and has to stay up for a while before it gets its ranges back"
                );
            }
            let skips_probation = self.env.has_mutation(Mutation::SkipProbation);
            let is_on_probation = member.probation.is_on_probation(now_ms) && !skips_probation;
            peers.add(node, member, is_on_probation, !unreachable.contains(&node));
            let is_leader_eligible =
                is_reachable && condition.is_some_and(Condition::is_leader_eligible);
            let reaches_me = |report: &Arc<HealthReport>| report.reaches(self.env.id);
            if is_stalled && is_leader_eligible && !reports.get(&node).is_some_and(reaches_me) {
                peers
                    .eligibility
                    .insert(node, Eligibility::IndirectlyReachable);
            }
        }
        peers
    }

    pub(super) fn report(
        &self,
        reachable: Vec<(NodeId, u64)>,
        unavailable_voters: Vec<NodeId>,
    ) -> HealthReport {
        let (written, synced) = self.env.store.ranges().log_positions();
        HealthReport {
            run: self.env.options.health.lineage.current(),
            monotonic_ms: self.env.now_ms(),
            condition: self.condition(),
            position: WalPosition { written, synced },
            reaches: reachable,
            unavailable_voters,
        }
    }
}

impl PeerHealth {
    fn add(&mut self, node: NodeId, member: &MemberState, on_probation: bool, is_reachable: bool) {
        let eligibility = match member.condition() {
            Some(Condition::Stalled | Condition::ReadOnly) => Eligibility::Unwritable,
            Some(condition) if !condition.is_leader_eligible() => Eligibility::Ineligible,
            _ if on_probation => Eligibility::OnProbation,
            _ => Eligibility::Eligible,
        };
        if eligibility != Eligibility::Eligible {
            self.eligibility.insert(node, eligibility);
        }
        let token = (member.last_report.as_ref()).map_or(0, |last| last.report.run.token);
        if is_reachable {
            self.reachable.push((node, token));
        }
        if let Some(ReceivedReport { report, at_ms }) = &member.last_report {
            let clock = PeerClock {
                token,
                sent_ms: report.monotonic_ms,
                received_ms: *at_ms,
            };
            self.clocks.insert(node, clock);
            if is_reachable {
                self.conditions.insert(node, report.condition);
            }
        }
    }
}
