//! Who leads each range: gathered from the replicas here and from the other members, and published as the [`View`].

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};

use parking_lot::Mutex;

use super::Cluster;
use super::view::View;
use crate::ring::health::{Condition, HealthReport};
use crate::ring::ids::{NodeId, RangeId, Term};
use crate::ring::meta::Map;
use crate::ring::node::{Node, Others, Packet, PeerClock, Progress, Said};
use crate::ring::replica::Standing;
use trilith_redis::command::SEMANTICS_0_3;
use trilith_store::sorted::{SortedMap, SortedSet, sort_cold};
use trilith_store::{Runtime, Storage};

/// Changes of leadership are published at once, but not more often than this; otherwise with the next tick.
const MIN_REFRESH_INTERVAL_MS: u64 = 10;

/// The leader of each range, with its term.
type Claims = SortedMap<RangeId, (Term, NodeId)>;

/// Calls a function with each shard's node, under that shard's lock.
pub type VisitShards<'a> = &'a dyn Fn(&mut dyn FnMut(&mut Node));

/// The state between refreshes of the view.
#[derive(Default)]
pub(super) struct Leaders {
    /// Locked during a refresh.
    published: Mutex<Published>,
    /// The time of the last refresh, by the monotonic clock.
    refreshed_ms: AtomicU64,
    /// Whether leadership or slack has changed since then.
    is_stale: AtomicBool,
    /// Nodes that are no members, and have reported here since the last announcement. They get the next one.
    listeners: Mutex<SortedSet<NodeId>>,
}

impl Leaders {
    pub fn add_listener(&self, node: NodeId) {
        self.listeners.lock().insert(node);
    }

    /// The ranges that this node last announced as led here, and their absent voters.
    pub fn own(&self) -> (Vec<RangeId>, Vec<NodeId>) {
        let published = self.published.lock();
        let led = published.led.iter().map(|&(range, _)| range);
        (led.collect(), published.report.absent_voters.clone())
    }
}

#[derive(Default)]
struct Published {
    /// What this node led.
    led: Vec<(RangeId, Term)>,
    report: HealthReport,
    /// When to announce both again.
    announce_ms: u64,
    /// The newest known term of each range: leaders of earlier terms do not count.
    terms: SortedMap<RangeId, Term>,
}

impl Published {
    /// Drops claims of past terms, so that a former leader redirects no client to an even earlier one.
    fn drop_outdated(&mut self, local_terms: &[(RangeId, Term)], claims: &mut Claims) {
        let claimed = claims.iter().map(|(&range, &(term, _))| (range, term));
        for (range, term) in claimed.chain(local_terms.iter().copied()) {
            let newest = self.terms.entry(range).or_default();
            *newest = term.max(*newest);
        }
        claims
            .retain(|range, (term, _)| self.terms.get(range).is_none_or(|newest| *term >= *newest));
    }
}

/// What the health of the other members means for this node.
#[derive(Default)]
pub(super) struct Peers {
    pub conditions: SortedMap<NodeId, Condition>,
    pub standings: SortedMap<NodeId, Standing>,
    pub clocks: SortedMap<NodeId, PeerClock>,
    pub reaches: Vec<(NodeId, u64)>,
}

/// What the replicas on this node know.
#[derive(Default)]
struct LocalReport {
    claims: Claims,
    terms: Vec<(RangeId, Term)>,
    led: Vec<(RangeId, Term)>,
    /// The voters of those ranges.
    voters: SortedSet<NodeId>,
    progress: Progress,
    /// The number of moving ranges in each shard.
    moving: Vec<usize>,
}

impl LocalReport {
    fn add(&mut self, node: &Node) {
        for range in node.ranges() {
            self.terms.push((range.id(), range.term()));
            if let Some(leader) = range.leader() {
                self.claims.insert(range.id(), (range.term(), leader));
            }
            if range.is_leader() {
                self.led.push((range.id(), range.term()));
                let configuration = range.configuration();
                for side in configuration.outgoing.iter().chain([&configuration.voters]) {
                    for voter in &side.members {
                        self.voters.insert(voter.node);
                    }
                }
            }
        }
        let progress = node.progress();
        self.progress.led += progress.led;
        self.progress.in_place += progress.in_place;
        self.progress.moving += progress.moving;
        self.progress.sent_bytes += progress.sent_bytes;
        self.moving.push(progress.moving);
    }
}

impl<S: Storage, R: Runtime> Cluster<S, R> {
    /// Has the next tick refresh the view. Returns whether the caller may do it at once.
    pub fn invalidate_view(&self) -> bool {
        self.leaders.is_stale.store(true, SeqCst);
        self.env.now_ms() >= self.leaders.refreshed_ms.load(SeqCst) + MIN_REFRESH_INTERVAL_MS
    }

    pub fn is_view_stale(&self) -> bool {
        self.leaders.is_stale.load(SeqCst)
    }

    /// Gathers the leaders of all ranges, and publishes them to the shards, to clients and to the other members.
    pub fn refresh_view(&self, visit_shards: VisitShards<'_>) {
        let mut published = self.leaders.published.lock();
        let (map, now_ms) = (self.map(), self.env.now_ms());
        self.leaders.refreshed_ms.store(now_ms, SeqCst);
        self.leaders.is_stale.store(false, SeqCst);
        let mut local = LocalReport::default();
        visit_shards(&mut |node| local.add(node));
        sort_cold(&mut local.led, Ord::cmp);
        self.note_elections(&published.led, &local.led);

        let mut claims = local.claims;
        for (&node, member) in self.members.lock().iter() {
            for &(range, term) in &member.led {
                let claim = claims.entry(range).or_insert((term, node));
                *claim = (*claim).max((term, node));
            }
        }
        published.drop_outdated(&local.terms, &mut claims);
        let silent = self.silent_members(map.as_deref(), now_ms);
        let peers =
            (map.as_ref()).map_or_else(Peers::default, |map| self.review_members(map, &silent));
        let (others, mut moving) = (
            self.others(&claims, &silent, &peers),
            local.moving.into_iter(),
        );
        visit_shards(&mut |node| {
            node.note_others(Others {
                moving: local.progress.moving - moving.next().unwrap_or(0),
                ..others.clone()
            })
        });

        if let Some(map) = &map {
            let is_absent =
                |node: &NodeId| silent.contains(node) || !map.members.contains_key(node);
            let absent_voters = local.voters.iter().copied().filter(is_absent).collect();
            let report = self.report(peers.reaches.clone(), absent_voters);
            self.publish(map, &claims, silent, peers, local.progress);
            let is_due = local.led != published.led
                || report.differs_from(&published.report)
                || now_ms >= published.announce_ms;
            if is_due && self.env.failure().is_none() {
                self.announce(map, &local.led, &report);
                published.announce_ms = now_ms + self.env.options.ring.election_ms / 2;
            }
            published.report = report;
        }
        published.led = local.led;
    }

    fn note_elections(&self, before: &[(RangeId, Term)], led: &[(RangeId, Term)]) {
        let is_new = |led: &&(RangeId, Term)| before.binary_search(led).is_err();
        let elections = led.iter().filter(is_new).count() as u64;
        if elections > 0 {
            self.env.counters.elections.add(elections);
            if led.first().is_some_and(|&(range, _)| range == 0) {
                self.env.store.note_commit(0);
            }
            // Keys of these ranges may have expired long ago.
            self.env.store.commands().record_deadline(0);
        }
    }

    /// The members that cannot be reached. This node is one of them once it has failed.
    fn silent_members(&self, map: Option<&Map>, now_ms: u64) -> SortedSet<NodeId> {
        let (me, mut silent) = (self.env.id, SortedSet::new());
        // Members only send to members: a node that is none hears from them only if it asks.
        if map.is_some_and(|map| map.members.contains_key(&me)) {
            let timeout_ms = self.silence_ms();
            for (&node, member) in self.members.lock().iter() {
                if member.last_seen_ms + timeout_ms <= now_ms || self.env.transport.is_cut(node) {
                    silent.insert(node);
                }
            }
        }
        if self.env.failure().is_some() {
            silent.insert(me);
        }
        silent
    }

    /// What the shards have to know of other nodes.
    fn others(&self, claims: &Claims, silent: &SortedSet<NodeId>, peers: &Peers) -> Others {
        let elsewhere = claims.iter().filter(|(_, (_, node))| *node != self.env.id);
        let leader_slack_ms = (self.members.lock().iter())
            .filter(|(node, _)| !silent.contains(node))
            .map(|(&node, it)| (node, self.slack.lock().for_silence_since(it.last_seen_ms)))
            .collect();
        Others {
            leaders: elsewhere.map(|(&range, &claim)| (range, claim)).collect(),
            silent: silent.clone(),
            moving: 0,
            slack_ms: self.slack_ms(),
            leader_slack_ms,
            standings: peers.standings.clone(),
            clocks: peers.clocks.clone(),
        }
    }

    fn publish(
        &self,
        map: &Map,
        claims: &Claims,
        silent: SortedSet<NodeId>,
        peers: Peers,
        progress: Progress,
    ) {
        let rows = map.table.rows().enumerate();
        let routes = rows.map(|(range, holders)| {
            let is_heard = |node: &NodeId| !silent.contains(node);
            let claim = claims.get(&(range as RangeId)).map(|&(_, node)| node);
            let leader = claim.filter(|node| map.members.contains_key(node) && is_heard(node));
            let heard = || holders.iter().copied().find(is_heard);
            let route = leader.or_else(heard).unwrap_or(holders[0]);
            (route, leader.is_some())
        });
        let (routes, led): (Vec<NodeId>, Vec<bool>) = routes.unzip();
        let mut conditions = peers.conditions;
        conditions.insert(self.env.id, self.condition());
        let waiting = peers
            .standings
            .iter()
            .filter(|(_, it)| **it == Standing::OnProbation);
        let on_probation: Vec<NodeId> = waiting.map(|(&node, _)| node).collect();
        let before = self.view();
        let is_same = before.map.as_ref().map(|map| map.version) == Some(map.version)
            && before.routes == routes
            && before.led == led
            && before.silent == silent
            && before.conditions == conditions
            && before.on_probation == on_probation
            && before.progress == progress;
        if !is_same {
            self.view.store(Arc::new(View {
                me: self.env.id,
                map: Some(map.clone()),
                routes,
                led,
                silent,
                conditions,
                on_probation,
                progress,
            }));
        }
    }

    /// Tells every member what is led here, and how this node is.
    fn announce(&self, map: &Map, led: &[(RangeId, Term)], report: &HealthReport) {
        let mut recipients = std::mem::take(&mut *self.leaders.listeners.lock());
        recipients.extend(map.members.keys().copied());
        for &to in recipients.iter().filter(|&&node| node != self.env.id) {
            let mut said = Vec::new();
            if map.semantics.max(self.env.transport.semantics_of(to)) >= SEMANTICS_0_3 {
                // First, so that a new leader is not known before its clock is.
                said.push(Said::Health(Box::new(report.clone())));
            }
            said.push(Said::Led(led.to_vec()));
            said.extend(self.own_quota(map.semantics));
            self.send(Packet {
                from: self.env.id,
                to,
                map_version: map.version,
                said,
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nobody_is_sent_to_the_former_leader() {
        let mut known = Published::default();
        let mut claims = SortedMap::from([(7, (3, NodeId(1))), (8, (5, NodeId(2)))]);
        known.drop_outdated(&[(7, 3)], &mut claims);
        assert_eq!(claims.len(), 2);
        // The replica here is in a newer term, whose leader is not known.
        known.drop_outdated(&[(7, 4)], &mut claims);
        assert_eq!(claims, SortedMap::from([(8, (5, NodeId(2)))]));
        // The replica is gone, and a node still claims to lead in a past term.
        let mut claims = SortedMap::from([(7, (3, NodeId(1)))]);
        known.drop_outdated(&[], &mut claims);
        assert!(claims.is_empty());
        let mut claims = SortedMap::from([(7, (4, NodeId(3)))]);
        known.drop_outdated(&[], &mut claims);
        assert_eq!(claims[&7], (4, NodeId(3)));
    }
}
