//! Tracks the leader of each range from local replicas and other members, and publishes the [`View`].

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};

use parking_lot::Mutex;

use super::Cluster;
use super::view::View;
use crate::ring::HAS_PEERS;
use crate::ring::health::{Condition, HealthReport};
use crate::ring::ids::{NodeId, RangeId, Term};
use crate::ring::meta::ClusterMap;
use crate::ring::mux::{MoveProgress, Packet, PeerClock, PeerMessage, PeerView, ReplicaMux};
use crate::ring::replica::Eligibility;
use trilith_redis::command::SEMANTICS_0_3;
use trilith_store::sorted::{SortedMap, SortedSet, sort_cold};
use trilith_store::{Runtime, Storage};

/// Leadership changes are published immediately at most this often, and otherwise on the next tick.
const MIN_REFRESH_INTERVAL_MS: u64 = 10;

/// The leader of each range, with its term.
type LeaderClaims = SortedMap<RangeId, (Term, NodeId)>;

/// Calls a function with each shard's multiplexer, under that shard's lock.
pub type ForEachShard<'a> = &'a dyn Fn(&mut dyn FnMut(&mut ReplicaMux));

/// The state between refreshes of the view.
#[derive(Default)]
pub(super) struct Leaders {
    /// The state that the last refresh published. Locked during a refresh.
    published: Mutex<PublishedState>,
    /// The time of the last refresh, by the monotonic clock.
    refreshed_ms: AtomicU64,
    /// Whether leadership or the timeout extension has changed since the last refresh.
    is_stale: AtomicBool,
    /// Non-members that have sent a health report since this node last broadcast its own. They receive this node's next
    /// report.
    non_members: Mutex<SortedSet<NodeId>>,
}

impl Leaders {
    pub fn add_non_member(&self, node: NodeId) {
        self.non_members.lock().insert(node);
    }

    /// Returns the ranges that this node last announced as leading, and their unreachable or removed voters.
    pub fn last_announcement(&self) -> (Vec<RangeId>, Vec<NodeId>) {
        let published = self.published.lock();
        let led = published.led.iter().map(|&(range, _)| range);
        (led.collect(), published.report.unavailable_voters.clone())
    }
}

#[derive(Default)]
struct PublishedState {
    /// The ranges that this node led at the last refresh.
    led: Vec<(RangeId, Term)>,
    report: HealthReport,
    /// The time of the next periodic broadcast of the led ranges and the health report.
    next_announcement_ms: u64,
    /// The newest known term of each range. Leaders of earlier terms are ignored.
    terms: SortedMap<RangeId, Term>,
}

impl PublishedState {
    /// Drops leadership claims from past terms, so that a former leader never redirects a client to an even earlier
    /// leader.
    fn drop_stale_claims(&mut self, local_terms: &[(RangeId, Term)], claims: &mut LeaderClaims) {
        let claimed = claims.iter().map(|(&range, &(term, _))| (range, term));
        for (range, term) in claimed.chain(local_terms.iter().copied()) {
            let newest = self.terms.entry(range).or_default();
            *newest = term.max(*newest);
        }
        let terms = &self.terms;
        claims.retain(|range, (term, _)| terms.get(range).is_none_or(|newest| *term >= *newest));
    }
}

/// The health of the other members, derived from their reports.
#[derive(Default)]
pub(super) struct PeerHealth {
    pub conditions: SortedMap<NodeId, Condition>,
    pub eligibility: SortedMap<NodeId, Eligibility>,
    pub clocks: SortedMap<NodeId, PeerClock>,
    pub reachable: Vec<(NodeId, u64)>,
}

/// Leadership state collected from the local replicas.
#[derive(Default)]
struct LocalLeadership {
    claims: LeaderClaims,
    terms: Vec<(RangeId, Term)>,
    led: Vec<(RangeId, Term)>,
    /// The voters of the ranges in `led`.
    voters: SortedSet<NodeId>,
    progress: MoveProgress,
    /// The number of ranges that are being rebalanced in each shard.
    moving: Vec<usize>,
}

impl LocalLeadership {
    fn add(&mut self, mux: &ReplicaMux) {
        for replica in mux.replicas() {
            self.terms.push((replica.id(), replica.term()));
            if let Some(leader) = replica.leader() {
                self.claims.insert(replica.id(), (replica.term(), leader));
            }
            if replica.is_leader() {
                self.led.push((replica.id(), replica.term()));
                let configuration = replica.configuration();
                for side in configuration.outgoing.iter().chain([&configuration.voters]) {
                    for voter in &side.members {
                        self.voters.insert(voter.node);
                    }
                }
            }
        }
        let progress = mux.progress();
        self.progress.led += progress.led;
        self.progress.in_place += progress.in_place;
        self.progress.moving += progress.moving;
        self.progress.sent_bytes += progress.sent_bytes;
        self.moving.push(progress.moving);
    }
}

impl<S: Storage, R: Runtime> Cluster<S, R> {
    /// Schedules a view refresh for the next tick. Returns whether the caller may refresh immediately.
    pub fn invalidate_view(&self) -> bool {
        self.leaders.is_stale.store(true, SeqCst);
        self.env.now_ms() >= self.leaders.refreshed_ms.load(SeqCst) + MIN_REFRESH_INTERVAL_MS
    }

    pub fn is_view_stale(&self) -> bool {
        self.leaders.is_stale.load(SeqCst)
    }

    /// Gathers the leaders of all ranges, and publishes them to the shards, to clients and to the other members.
    pub fn refresh_view(&self, visit_shards: ForEachShard<'_>) {
        let mut published = self.leaders.published.lock();
        let (map, now_ms) = (self.map(), self.env.now_ms());
        self.leaders.refreshed_ms.store(now_ms, SeqCst);
        self.leaders.is_stale.store(false, SeqCst);
        let mut local = LocalLeadership::default();
        visit_shards(&mut |mux| local.add(mux));
        sort_cold(&mut local.led, Ord::cmp);
        self.record_elections(&published.led, &local.led);

        let mut claims = local.claims;
        for (&node, member) in self.members.lock().iter() {
            for &(range, term) in &member.led {
                let claim = claims.entry(range).or_insert((term, node));
                *claim = (*claim).max((term, node));
            }
        }
        published.drop_stale_claims(&local.terms, &mut claims);
        let unreachable = self.unreachable_members(map.as_deref(), now_ms);
        let peers = (map.as_ref()).map_or_else(PeerHealth::default, |map| {
            self.assess_members(map, &unreachable)
        });
        let peer_view = self.peer_view(&claims, &unreachable, &peers);
        let mut moving = local.moving.into_iter();
        visit_shards(&mut |mux| {
            mux.set_peers(PeerView {
                other_shard_moves: local.progress.moving - moving.next().unwrap_or(0),
                ..peer_view.clone()
            })
        });

        if let Some(map) = &map {
            let is_absent =
                |node: &NodeId| unreachable.contains(node) || !map.members.contains_key(node);
            let unavailable_voters = local.voters.iter().copied().filter(is_absent).collect();
            let report = self.report(peers.reachable.clone(), unavailable_voters);
            self.publish(map, &claims, unreachable, peers, local.progress);
            let is_due = local.led != published.led
                || report.differs_from(&published.report)
                || now_ms >= published.next_announcement_ms;
            if is_due && self.env.failure().is_none() {
                self.announce(map, &local.led, &report);
                published.next_announcement_ms =
                    now_ms + self.env.options.ring.election_timeout_ms / 2;
            }
            published.report = report;
        }
        published.led = local.led;
    }

    fn record_elections(&self, before: &[(RangeId, Term)], led: &[(RangeId, Term)]) {
        let is_new = |led: &&(RangeId, Term)| before.binary_search(led).is_err();
        let elections = led.iter().filter(is_new).count() as u64;
        if elections > 0 {
            self.env.counters.elections.add(elections);
            if led.first().is_some_and(|&(range, _)| range == 0) {
                self.env.store.record_initial_commit(0);
            }
            // Keys of these ranges may have expired long ago.
            self.env.store.commands().record_deadline(0);
        }
    }

    /// Returns the unreachable members, including this node if it has failed.
    fn unreachable_members(&self, map: Option<&ClusterMap>, now_ms: u64) -> SortedSet<NodeId> {
        let (me, mut unreachable) = (self.env.id, SortedSet::new());
        // Members send heartbeats only to members, so a non-member cannot infer anything from silence.
        if map.is_some_and(|map| map.members.contains_key(&me)) {
            let timeout_ms = self.unreachable_timeout_ms();
            for (&node, member) in self.members.lock().iter() {
                let is_silent = member.last_seen_ms + timeout_ms <= now_ms;
                if is_silent || self.env.transport.is_disconnected(node) {
                    unreachable.insert(node);
                }
            }
        }
        if self.env.failure().is_some() {
            unreachable.insert(me);
        }
        unreachable
    }

    fn peer_view(
        &self,
        claims: &LeaderClaims,
        unreachable: &SortedSet<NodeId>,
        peers: &PeerHealth,
    ) -> PeerView {
        let remote = claims.iter().filter(|(_, (_, node))| *node != self.env.id);
        let extension_for =
            |last_seen_ms| self.extensions.lock().follower_extension_ms(last_seen_ms);
        let leader_extension_ms = (self.members.lock().iter())
            .filter(|(node, _)| !unreachable.contains(node))
            .map(|(&node, member)| (node, extension_for(member.last_seen_ms)))
            .collect();
        PeerView {
            leaders: remote.map(|(&range, &claim)| (range, claim)).collect(),
            unreachable: unreachable.clone(),
            other_shard_moves: 0,
            timeout_extension_ms: self.timeout_extension_ms(),
            leader_extension_ms,
            eligibility: peers.eligibility.clone(),
            clocks: peers.clocks.clone(),
        }
    }

    fn publish(
        &self,
        map: &ClusterMap,
        claims: &LeaderClaims,
        unreachable: SortedSet<NodeId>,
        peers: PeerHealth,
        progress: MoveProgress,
    ) {
        let rows = map.table.rows().enumerate();
        let routes = rows.map(|(range, replicas)| {
            let is_reachable = |node: &NodeId| !unreachable.contains(node);
            let claim = claims.get(&(range as RangeId)).map(|&(_, node)| node);
            let leader = claim.filter(|node| map.members.contains_key(node) && is_reachable(node));
            let first_reachable = || replicas.iter().copied().find(is_reachable);
            let route = leader.or_else(first_reachable).unwrap_or(replicas[0]);
            (route, leader.is_some())
        });
        let (routes, has_leader): (Vec<NodeId>, Vec<bool>) = routes.unzip();
        let mut conditions = peers.conditions;
        conditions.insert(self.env.id, self.condition());
        let statuses = peers.eligibility.iter();
        let waiting = statuses.filter(|(_, status)| **status == Eligibility::OnProbation);
        let on_probation: Vec<NodeId> = waiting.map(|(&node, _)| node).collect();
        let before = self.view();
        let is_same = before.map.as_ref().map(|map| map.version) == Some(map.version)
            && before.routes == routes
            && before.has_leader == has_leader
            && before.unreachable == unreachable
            && before.conditions == conditions
            && before.on_probation == on_probation
            && before.progress == progress;
        if !is_same {
            self.view.store(Arc::new(View {
                me: self.env.id,
                map: Some(map.clone()),
                routes,
                has_leader,
                unreachable,
                conditions,
                on_probation,
                progress,
            }));
        }
    }

    /// Sends this node's led ranges and health report to every member.
    fn announce(&self, map: &ClusterMap, led: &[(RangeId, Term)], report: &HealthReport) {
        if !HAS_PEERS {
            return;
        }
        let mut recipients = std::mem::take(&mut *self.leaders.non_members.lock());
        recipients.extend(map.members.keys().copied());
        for &to in recipients.iter().filter(|&&node| node != self.env.id) {
            let mut messages = Vec::new();
            if map.semantics.max(self.env.transport.semantics_of(to)) >= SEMANTICS_0_3 {
                // Send the report first, so that the recipient has a new leader's clock before it learns of the leader.
                messages.push(PeerMessage::Health(Box::new(report.clone())));
            }
            messages.push(PeerMessage::LedRanges(led.to_vec()));
            messages.extend(self.quota_message(map.semantics));
            self.send(Packet {
                from: self.env.id,
                to,
                map_version: map.version,
                messages,
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_are_not_redirected_to_a_former_leader() {
        let mut published = PublishedState::default();
        let mut claims = SortedMap::from([(7, (3, NodeId(1))), (8, (5, NodeId(2)))]);
        published.drop_stale_claims(&[(7, 3)], &mut claims);
        assert_eq!(claims.len(), 2);
        // The local replica is in a newer term, whose leader is unknown.
        published.drop_stale_claims(&[(7, 4)], &mut claims);
        assert_eq!(claims, SortedMap::from([(8, (5, NodeId(2)))]));
        // The replica is gone, and a node still claims to lead in a past term.
        let mut claims = SortedMap::from([(7, (3, NodeId(1)))]);
        published.drop_stale_claims(&[], &mut claims);
        assert!(claims.is_empty());
        let mut claims = SortedMap::from([(7, (4, NodeId(3)))]);
        published.drop_stale_claims(&[], &mut claims);
        assert_eq!(claims[&7], (4, NodeId(3)));
    }
}
