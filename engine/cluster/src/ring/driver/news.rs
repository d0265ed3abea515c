//! News of the map: a node keeps a map durably before it goes by it and tells others of it.

use std::sync::Arc;

use super::inner::{Inner, poll_once};
use super::job::{Done, Job, perform};
use crate::ring::meta::{Map, Proposal};
use trilith_store::{Runtime, Storage, Work};

/// How long a new map may take to reach this node and the others.
const NEWS_MS: u64 = 2_000;
/// By how much the map's version grows when one replica of the meta range is made the whole range: maps that only
/// absent nodes know are older then.
const VERSIONS_PASSED: u64 = 1 << 20;

impl<S: Storage, R: Runtime> Inner<S, R> {
    /// Has the host keep a map that another node has sent. True if that has to be waited for: the map is learned
    /// afterwards.
    pub(super) fn must_keep(self: &Arc<Self>, map: &Map) -> bool {
        if map.version <= self.known.lock().version() {
            return false;
        }
        let (transport, map) = (self.transport.clone(), map.clone());
        let mut keeping = Box::pin(async move {
            transport.keep(&map).await;
            map
        });
        if poll_once(&mut keeping).is_some() {
            return false;
        }
        let this = Arc::clone(self);
        self.runtime.spawn(Work::Ring, async move {
            let map = keeping.await;
            this.learn_map(&map);
        });
        true
    }

    /// Reads the map in the meta range's state, and keeps it before anything follows from it.
    pub(super) async fn read_and_keep(self: Arc<Self>) -> Done<S, R> {
        let done = perform(self.store.clone(), Job::Map).await;
        if let Done::Map(Ok(Some(map))) = &done
            && map.version > self.known.lock().version()
        {
            self.transport.keep(map).await;
        }
        done
    }

    /// Whether this node knows the newest map, which the meta range's leader confirms.
    pub(super) async fn confirm_map(self: &Arc<Self>) -> bool {
        // An empty proposal changes nothing, and is answered with the version.
        let nothing = Proposal::Users(Vec::new());
        self.propose_and_hear(&nothing).await.unwrap_or(false)
    }

    /// Waits briefly for the map that a proposal has led to, so that the caller sees the result on this node. A change
    /// of users or libraries also waits for every reachable node, so that none goes back to the old ones afterwards.
    /// Returns whether this node has the map.
    pub(super) async fn await_news(&self, proposal: &Proposal, version: u64) -> bool {
        let until_ms = self.now_ms() + NEWS_MS;
        let is_known = || {
            let view = self.view.load();
            view.map.as_ref().is_some_and(|map| map.version >= version)
        };
        let is_known_to_all = || {
            let view = self.view.load();
            let mut others = view.map.iter().flat_map(|map| map.members.keys());
            let heard = self.heard.lock();
            others.all(|node| {
                *node == self.id || view.silent.contains(node) || heard.version(*node) >= version
            })
        };
        let is_for_all = matches!(proposal, Proposal::Users(changes) if !changes.is_empty())
            || matches!(proposal, Proposal::Libraries(_));
        while !(is_known() && (!is_for_all || is_known_to_all()))
            && self.due_ms() < until_ms
            && self.stop_reason().is_none()
        {
            self.sleep_ms(5).await;
        }
        is_known()
    }

    /// Proposes the newest known map under a version that no other node can have heard of.
    pub(super) async fn pass_over_versions(self: &Arc<Self>) {
        let Some(map) = self.map() else {
            return;
        };
        let mut map = Map::clone(&map);
        map.version = map.version.saturating_add(VERSIONS_PASSED);
        if let Err(error) = self.propose(&Proposal::Found(Box::new(map))).await {
            tracing::warn!(
                %error,
                "cannot advance the version of the recovered cluster map; returning nodes may have a newer one"
            );
        }
    }
}
