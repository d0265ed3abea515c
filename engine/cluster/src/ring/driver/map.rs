//! The cluster as this node knows it: the map, the leaders of ranges, and what clients and other nodes are told of
//! them.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use super::inner::Inner;
use super::view::View;
use crate::ring::ids::{META, NodeId, RangeId, Term};
use crate::ring::meta::{Map, MemberInfo, Proposal};
use crate::ring::node::{Others, Packet, Progress, Said};
use crate::ring::placement::State;
use trilith_redis::command::SEMANTICS;
use trilith_store::sorted::{SortedMap, SortedSet, sort_cold};
use trilith_store::{Runtime, Storage};

/// What was published last.
#[derive(Default)]
pub(super) struct Known {
    map: Option<Arc<Map>>,
    /// What this node led at the last look.
    led: Vec<(RangeId, Term)>,
    /// When to tell the other nodes again.
    tell_ms: u64,
    /// The newest known term of each range: leaders of earlier terms do not count.
    terms: SortedMap<RangeId, Term>,
}

impl Known {
    /// The version of the map; 0 for none.
    pub(super) fn version(&self) -> u64 {
        self.map.as_ref().map_or(0, |map| map.version)
    }

    /// Drops claims of past terms, so that a former leader redirects no client to an even earlier one.
    fn leave_out_old(&mut self, looked: &Looked, claims: &mut SortedMap<RangeId, (Term, NodeId)>) {
        let claimed = claims.iter().map(|(&range, &(term, _))| (range, term));
        for (range, term) in claimed.chain(looked.terms.iter().copied()) {
            let newest = self.terms.entry(range).or_default();
            *newest = term.max(*newest);
        }
        claims
            .retain(|range, (term, _)| self.terms.get(range).is_none_or(|newest| *term >= *newest));
    }
}

impl View {
    /// The view of a node that knows nothing yet.
    pub(super) fn unknown(me: NodeId) -> Self {
        Self {
            me,
            map: None,
            routes: Vec::new(),
            led: Vec::new(),
            silent: SortedSet::new(),
            progress: Progress::default(),
        }
    }
}

/// What the shards report at one look.
#[derive(Default)]
struct Looked {
    /// The leader of each range and its term, as far as the replica here knows.
    claims: SortedMap<RangeId, (Term, NodeId)>,
    /// The term of each replica that is here.
    terms: Vec<(RangeId, Term)>,
    /// The ranges led here.
    led: Vec<(RangeId, Term)>,
    /// The progress of each shard.
    progress: Vec<Progress>,
}

impl Looked {
    fn progress(&self) -> Progress {
        let each = self.progress.iter();
        each.fold(Progress::default(), |sum, progress| Progress {
            led: sum.led + progress.led,
            in_place: sum.in_place + progress.in_place,
            moving: sum.moving + progress.moving,
            sent_bytes: sum.sent_bytes + progress.sent_bytes,
        })
    }
}

impl<S: Storage, R: Runtime> Inner<S, R> {
    /// The newest map.
    pub(super) fn map(&self) -> Option<Arc<Map>> {
        self.known.lock().map.clone()
    }

    /// The semantics that every member knows: commands of later ones must not reach a log or another node.
    pub(super) fn semantics(&self) -> u8 {
        match &self.view.load().map {
            Some(map) => map.semantics,
            None => self.transport.oldest_semantics(),
        }
    }

    /// The proposal that completes an upgrade, if this node leads the meta range and every member knows its semantics.
    pub(super) fn upgrade(&self) -> Option<Proposal> {
        if self.semantics() >= SEMANTICS || !self.leads(META) {
            return None;
        }
        let known_by: Vec<NodeId> = self.map()?.members.keys().copied().collect();
        let knows =
            |&node: &NodeId| node == self.id || self.transport.semantics_of(node) >= SEMANTICS;
        known_by.iter().all(knows).then_some(Proposal::Semantics {
            semantics: SEMANTICS,
            known_by,
        })
    }

    /// Whether a map has the other mode. It is then that of another cluster, whose replicas this store would misread.
    pub(super) fn is_foreign(&self, map: &Map) -> bool {
        let is_foreign = map.mode != self.mode;
        if is_foreign {
            tracing::warn!(
                "ignoring the map of a cluster in {} mode, because this node is in {} mode",
                map.mode,
                self.mode
            );
        }
        is_foreign
    }

    /// Adopts a map, if it is newer than the one known.
    pub(super) fn learn_map(self: &Arc<Self>, map: &Map) {
        if self.is_foreign(map) {
            return;
        }
        {
            let mut known = self.known.lock();
            if map.version <= known.version() {
                return;
            }
            known.map = Some(Arc::new(map.clone()));
            let mut heard = self.heard.lock();
            heard.adopt(map, self.now_ms());
            self.smallest_quota.store(heard.smallest_quota(), SeqCst);
            drop(heard);
            // The lock is held, so that the transport learns maps in their order.
            self.transport.learn(map);
            let libraries = map.libraries.values().cloned().collect();
            self.store
                .archiver()
                .set_libraries(libraries, || self.time_of_keys());
        }
        for shard in &self.shards {
            shard.lock().node.learn(map.clone());
        }
        self.look();
    }

    /// Looks at the present state of the ranges, and publishes it.
    pub(super) fn look(self: &Arc<Self>) {
        let mut known = self.known.lock();
        let now_ms = self.now_ms();
        self.looked_ms.store(now_ms, SeqCst);
        self.must_look.store(false, SeqCst);
        let looked = self.look_at_shards();
        let is_new = |led: &&(RangeId, Term)| known.led.binary_search(led).is_err();
        let elections = looked.led.iter().filter(is_new).count() as u64;
        if elections > 0 {
            self.counters.elections.add(elections);
            if looked.led.first().is_some_and(|&(range, _)| range == 0) {
                self.store.note_commit(0);
            }
            // Keys of these ranges may have expired long ago.
            self.store.commands().note_deadline(0);
        }
        let slack_ms = self.slack_ms();
        let timeout_ms = 2 * self.options.ring.election_ms + slack_ms;
        let (mut silent, mut claims) = {
            let heard = self.heard.lock();
            let mut claims = looked.claims.clone();
            for (range, term, node) in heard.led() {
                let claim = claims.entry(range).or_insert((term, node));
                *claim = (*claim).max((term, node));
            }
            // Members only send to members: a node that is none hears from them only if it asks.
            let is_member = |map: &Arc<Map>| map.members.contains_key(&self.id);
            let silent = match known.map.as_ref().is_some_and(is_member) {
                true => {
                    let mut silent = heard.silent(self.id, now_ms, timeout_ms);
                    let members = known.map.iter().flat_map(|map| map.members.keys());
                    let cut =
                        members.filter(|&&node| node != self.id && self.transport.is_cut(node));
                    silent.extend(cut.copied());
                    silent
                }
                false => SortedSet::new(),
            };
            (silent, claims)
        };
        known.leave_out_old(&looked, &mut claims);
        let has_failed = self.failure().is_some();
        if has_failed {
            silent.insert(self.id);
        }
        self.tell_shards(&claims, &silent, slack_ms, &looked);
        if let Some(map) = &known.map {
            self.publish(map, &claims, silent, looked.progress());
            let must_tell = !has_failed && (looked.led != known.led || now_ms >= known.tell_ms);
            if must_tell {
                self.tell_led(map, &looked.led);
                known.tell_ms = now_ms + self.options.ring.election_ms / 2;
            }
        }
        known.led = looked.led;
    }

    fn look_at_shards(&self) -> Looked {
        let mut looked = Looked::default();
        for shard in &self.shards {
            let shard = shard.lock();
            for range in shard.node.ranges() {
                looked.terms.push((range.id(), range.term()));
                if let Some(leader) = range.leader() {
                    looked.claims.insert(range.id(), (range.term(), leader));
                }
                if range.is_leader() {
                    looked.led.push((range.id(), range.term()));
                }
            }
            looked.progress.push(shard.node.progress());
        }
        sort_cold(&mut looked.led, Ord::cmp);
        looked
    }

    /// Tells the shards what other nodes have reported.
    fn tell_shards(
        &self,
        claims: &SortedMap<RangeId, (Term, NodeId)>,
        silent: &SortedSet<NodeId>,
        slack_ms: u64,
        looked: &Looked,
    ) {
        let moving = looked.progress().moving;
        let elsewhere = claims.iter().filter(|(_, (_, node))| *node != self.id);
        let leaders: SortedMap<RangeId, (Term, NodeId)> =
            elsewhere.map(|(&range, &claim)| (range, claim)).collect();
        let leader_slack_ms: SortedMap<NodeId, u64> = (self.heard.lock().times_ms())
            .filter(|(node, _)| !silent.contains(node))
            .map(|(node, heard_ms)| (node, self.slack.lock().for_silence_since(heard_ms)))
            .collect();
        for (shard, progress) in self.shards.iter().zip(&looked.progress) {
            let others = Others {
                leaders: leaders.clone(),
                silent: silent.clone(),
                moving: moving - progress.moving,
                slack_ms,
                leader_slack_ms: leader_slack_ms.clone(),
            };
            shard.lock().node.note_others(others);
        }
    }

    fn publish(
        &self,
        map: &Map,
        claims: &SortedMap<RangeId, (Term, NodeId)>,
        silent: SortedSet<NodeId>,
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
        let before = self.view.load();
        let is_same = before.map.as_ref().map(|map| map.version) == Some(map.version)
            && before.routes == routes
            && before.led == led
            && before.silent == silent
            && before.progress == progress;
        if !is_same {
            self.view.store(Arc::new(View {
                me: self.id,
                map: Some(map.clone()),
                routes,
                led,
                silent,
                progress,
            }));
        }
    }

    /// Tells every member what is led here. An empty list still shows that this node is alive.
    fn tell_led(&self, map: &Map, led: &[(RangeId, Term)]) {
        let mut said = vec![Said::Led(led.to_vec())];
        said.extend(self.own_quota(map.semantics));
        for &to in map.members.keys().filter(|&&node| node != self.id) {
            self.send(Packet {
                from: self.id,
                to,
                map_version: map.version,
                said: said.clone(),
            });
        }
    }

    /// Proposes what the map lacks: this node's entry, if it is missing or out of date, or the end of an upgrade.
    pub(super) fn update_map(self: &Arc<Self>) {
        let info = self.map().and_then(|map| self.wants_to_be(&map));
        let join = info.map(|info| Proposal::Join {
            node: self.id,
            info,
        });
        let Some(proposal) = join.or_else(|| self.upgrade()) else {
            return;
        };
        if self.is_updating_map.swap(true, SeqCst) {
            return;
        }
        let this = Arc::clone(self);
        self.run(async move {
            match (this.propose(&proposal).await, proposal) {
                (Ok(()), Proposal::Join { .. }) => {}
                (Err(error), Proposal::Join { .. }) => {
                    tracing::warn!(%error, "cannot join the cluster yet")
                }
                (Ok(()), _) => {
                    tracing::info!("all members are upgraded; older versions can no longer connect")
                }
                (Err(error), _) => {
                    tracing::warn!(%error, "cannot finalize the cluster upgrade yet")
                }
            }
            this.is_updating_map.store(false, SeqCst);
        });
    }

    /// This node's entry for the map, if it is missing there or out of date.
    fn wants_to_be(&self, map: &Map) -> Option<MemberInfo> {
        if map.removed.contains(&self.id) {
            return None;
        }
        let present = map.members.get(&self.id);
        let info = MemberInfo {
            address: self.address(present),
            zone: self.options.zone.clone(),
            weight: self.options.weight,
            state: present.map_or(State::Active, |member| member.state),
        };
        (present != Some(&info)).then_some(info)
    }

    /// The address of this node. As long as its host is not known, the one in the map is kept.
    fn address(&self, present: Option<&MemberInfo>) -> String {
        let given = &self.options.address;
        if !given.starts_with(':') {
            return given.clone();
        }
        let learned = self.transport.own_address();
        learned.unwrap_or_else(|| {
            let known = present.and_then(|member| member.address.rsplit_once(':'));
            let host = known.map_or("", |(host, _)| host);
            // Nodes of version 0.1.0 have stored the address that they listen on.
            let is_any = matches!(host, "0.0.0.0" | "[::]");
            format!("{}{given}", if is_any { "" } else { host })
        })
    }

    /// Whether a packet's sender may have another map.
    pub(super) fn differs(&self, map_version: u64) -> bool {
        self.known.lock().version() != map_version
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nobody_is_sent_to_the_former_leader() {
        let mut known = Known::default();
        let looked = |term| Looked {
            terms: vec![(7, term)],
            ..Looked::default()
        };
        let mut claims = SortedMap::from([(7, (3, NodeId(1))), (8, (5, NodeId(2)))]);
        known.leave_out_old(&looked(3), &mut claims);
        assert_eq!(claims.len(), 2);
        // The replica here is in a newer term, whose leader is not known.
        known.leave_out_old(&looked(4), &mut claims);
        assert_eq!(claims, SortedMap::from([(8, (5, NodeId(2)))]));
        // The replica is gone, and a node still claims to lead in a past term.
        let mut claims = SortedMap::from([(7, (3, NodeId(1)))]);
        known.leave_out_old(&Looked::default(), &mut claims);
        assert!(claims.is_empty());
        let mut claims = SortedMap::from([(7, (4, NodeId(3)))]);
        known.leave_out_old(&Looked::default(), &mut claims);
        assert_eq!(claims[&7], (4, NodeId(3)));
    }
}
