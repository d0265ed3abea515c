//! Who leads each range: gathered from the replicas here and from the other members, and published as the [`View`].

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};

use parking_lot::Mutex;

use super::Cluster;
use super::view::View;
use crate::ring::ids::{NodeId, RangeId, Term};
use crate::ring::meta::Map;
use crate::ring::node::{Node, Others, Packet, Progress, Said};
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
}

#[derive(Default)]
struct Published {
    /// What this node led.
    led: Vec<(RangeId, Term)>,
    /// When to announce that again.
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

/// What the replicas on this node know.
#[derive(Default)]
struct LocalReport {
    claims: Claims,
    terms: Vec<(RangeId, Term)>,
    led: Vec<(RangeId, Term)>,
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
        let (others, mut moving) = (self.others(&claims, &silent), local.moving.into_iter());
        visit_shards(&mut |node| {
            node.note_others(Others {
                moving: local.progress.moving - moving.next().unwrap_or(0),
                ..others.clone()
            })
        });

        if let Some(map) = &map {
            self.publish(map, &claims, silent, local.progress);
            let is_due = local.led != published.led || now_ms >= published.announce_ms;
            if is_due && self.env.failure().is_none() {
                self.announce_led(map, &local.led);
                published.announce_ms = now_ms + self.env.options.ring.election_ms / 2;
            }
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
            self.env.store.commands().note_deadline(0);
        }
    }

    /// The members that cannot be reached. This node is one of them once it has failed.
    fn silent_members(&self, map: Option<&Map>, now_ms: u64) -> SortedSet<NodeId> {
        let (me, mut silent) = (self.env.id, SortedSet::new());
        // Members only send to members: a node that is none hears from them only if it asks.
        if map.is_some_and(|map| map.members.contains_key(&me)) {
            let timeout_ms = 2 * self.env.options.ring.election_ms + self.slack_ms();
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
    fn others(&self, claims: &Claims, silent: &SortedSet<NodeId>) -> Others {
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
        }
    }

    fn publish(&self, map: &Map, claims: &Claims, silent: SortedSet<NodeId>, progress: Progress) {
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
        let before = self.view();
        let is_same = before.map.as_ref().map(|map| map.version) == Some(map.version)
            && before.routes == routes
            && before.led == led
            && before.silent == silent
            && before.progress == progress;
        if !is_same {
            self.view.store(Arc::new(View {
                me: self.env.id,
                map: Some(map.clone()),
                routes,
                led,
                silent,
                progress,
            }));
        }
    }

    /// Tells every member what is led here. An empty list still shows that this node is alive.
    fn announce_led(&self, map: &Map, led: &[(RangeId, Term)]) {
        let mut said = vec![Said::Led(led.to_vec())];
        said.extend(self.own_quota(map.semantics));
        for &to in map.members.keys().filter(|&&node| node != self.env.id) {
            self.send(Packet {
                from: self.env.id,
                to,
                map_version: map.version,
                said: said.clone(),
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
