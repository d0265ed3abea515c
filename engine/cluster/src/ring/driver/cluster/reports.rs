//! The health reports that members exchange, and what follows from them: who reaches whom, and who may lead.

use std::sync::Arc;

use super::Cluster;
use super::leaders::Peers;
use super::members::{Member, Received};
use crate::ring::health::{Condition, HealthReport};
use crate::ring::ids::{NodeId, RangeId};
use crate::ring::lineage::WalPosition;
use crate::ring::meta::Map;
use crate::ring::node::PeerClock;
use crate::ring::replica::{Mutation, Standing};
use trilith_store::sorted::{SortedMap, SortedSet};
use trilith_store::{Runtime, Storage};

impl Member {
    fn condition(&self) -> Option<Condition> {
        Some(self.received.as_ref()?.report.condition)
    }

    /// Forgets the member's process, because another one has started.
    fn end_process(&mut self) {
        let is_planned = self.condition() == Some(Condition::Stopping);
        self.probation.note_absent(!is_planned);
        self.received = None;
    }
}

impl<S: Storage, R: Runtime> Cluster<S, R> {
    /// This node's condition, as it was last decided.
    pub fn condition(&self) -> Condition {
        *self.condition.lock()
    }

    /// Sets the condition that this node reports. A stop is final. Returns whether it has changed.
    pub fn set_condition(&self, condition: Condition) -> bool {
        let mut own = self.condition.lock();
        *own != Condition::Stopping && std::mem::replace(&mut *own, condition) != condition
    }

    /// Records a node's report. Returns whether its process or its condition is news.
    pub fn note_report(&self, from: NodeId, report: HealthReport) -> bool {
        let mut members = self.members.lock();
        let Some(member) = members.get_mut(&from) else {
            self.leaders.add_listener(from);
            return false;
        };
        match member.received.as_ref().map(|it| &it.report) {
            Some(last) if last.run != report.run => member.end_process(),
            Some(last) if last.monotonic_ms > report.monotonic_ms => return false,
            _ => {}
        }
        let is_news = member.condition() != Some(report.condition);
        member.received = Some(Received {
            report: Arc::new(report),
            at_ms: self.env.now_ms(),
        });
        is_news
    }

    /// Records that a new process of a member has connected.
    pub fn note_restart(&self, node: NodeId) {
        if let Some(member) = self.members.lock().get_mut(&node) {
            member.end_process();
        }
    }

    /// The reports of the members that are reachable now. Members of older versions send none.
    pub fn reports(&self) -> SortedMap<NodeId, Arc<HealthReport>> {
        let since_ms = self.env.now_ms().saturating_sub(self.silence_ms());
        let members = self.members.lock();
        let current = members.iter().filter_map(|(&node, member)| {
            let received = member.received.as_ref().filter(|it| it.at_ms > since_ms)?;
            (!self.env.transport.is_cut(node)).then(|| (node, Arc::clone(&received.report)))
        });
        current.collect()
    }

    /// For how long no member has reached this one, while a majority has reported here.
    pub fn unreached_for_ms(&self, node: NodeId) -> Option<u64> {
        let since_ms = self.members.lock().get(&node)?.unreached_since_ms?;
        Some(self.env.now_ms().saturating_sub(since_ms))
    }

    /// The voters that are unreachable or no longer members, according to the leaders. `None` while some range has no
    /// leader that reports here.
    pub fn absent_voters(&self) -> Option<SortedSet<NodeId>> {
        let (map, reports) = (self.map()?, self.reports());
        let (led, mut absent) = self.leaders.own();
        let mut led: SortedSet<RangeId> = led.into_iter().collect();
        for (node, member) in self.members.lock().iter() {
            if let Some(report) = reports.get(node) {
                led.extend(member.led.iter().map(|&(range, _)| range));
                absent.extend(&report.absent_voters);
            }
        }
        // The meta range is not in the table.
        (led.len() > map.table.rows().len()).then(|| absent.into_iter().collect())
    }

    /// Updates what is remembered of each member's failures.
    pub(super) fn review_members(&self, map: &Map, silent: &SortedSet<NodeId>) -> Peers {
        let (now_ms, reports) = (self.env.now_ms(), self.reports());
        // A node that is cut off itself would blame all others.
        let is_heard = |node: &NodeId| *node == self.env.id || reports.contains_key(node);
        let has_majority = 2 * map.active().filter(is_heard).count() > map.active().count();
        let is_stalled = self.condition() == Condition::Stalled;
        let mut peers = Peers::default();
        for (&node, member) in self.members.lock().iter_mut() {
            let is_reached = is_heard(&node) || reports.values().any(|it| it.reaches(node));
            let since_ms = member.unreached_since_ms.or(Some(now_ms));
            member.unreached_since_ms = since_ms.filter(|_| has_majority && !is_reached);

            let condition = member.condition();
            if silent.contains(&node) || condition.is_some_and(|it| !it.is_fit()) {
                let is_failure = has_majority && condition != Some(Condition::Stopping);
                member.probation.note_absent(is_failure);
            } else if condition.is_some() && member.probation.note_fit(now_ms) {
                tracing::warn!(
                    node = %format_args!("{node:016x}"),
                    failures = member.probation.failures,
                    wait_s = member.probation.wait_ms() / 1000,
                    "member has failed repeatedly, and has to stay up for a while before it gets its ranges back"
                );
            }
            let skips = self.env.options.ring.breaks(Mutation::SkipProbation);
            let is_waiting = member.probation.is_waiting(now_ms) && !skips;
            peers.add(node, member, is_waiting, !silent.contains(&node));
            let is_linked = || reports.get(&node).is_some_and(|it| it.reaches(self.env.id));
            if is_stalled && is_reached && condition.is_some_and(Condition::is_fit) && !is_linked()
            {
                peers.standings.insert(node, Standing::Detached);
            }
        }
        peers
    }

    /// This node's report.
    pub(super) fn report(
        &self,
        reaches: Vec<(NodeId, u64)>,
        absent_voters: Vec<NodeId>,
    ) -> HealthReport {
        let (written, synced) = self.env.store.ranges().log_positions();
        HealthReport {
            run: self.env.options.health.lineage.current(),
            monotonic_ms: self.env.now_ms(),
            condition: self.condition(),
            position: WalPosition { written, synced },
            reaches,
            absent_voters,
        }
    }
}

impl Peers {
    fn add(&mut self, node: NodeId, member: &Member, is_on_probation: bool, is_reachable: bool) {
        let standing = match member.condition() {
            Some(Condition::Stalled | Condition::ReadOnly) => Standing::Unwritable,
            Some(condition) if !condition.is_fit() => Standing::Unfit,
            _ if is_on_probation => Standing::OnProbation,
            _ => Standing::Fit,
        };
        if standing != Standing::Fit {
            self.standings.insert(node, standing);
        }
        let token = member.received.as_ref().map_or(0, |it| it.report.run.token);
        if is_reachable {
            self.reaches.push((node, token));
        }
        if let Some(Received { report, at_ms }) = &member.received {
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
