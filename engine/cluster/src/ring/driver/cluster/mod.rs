//! The cluster as this node knows it: the map, the other members, the leaders of ranges, and messages to other nodes.

pub mod leaders;
mod members;
pub mod messages;
mod probation;
mod quota;
mod reports;
mod slack;
pub mod view;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use arc_swap::{ArcSwap, Guard};
use parking_lot::Mutex;

use super::Env;
use super::requests::Requests;
use crate::ring::health::Condition;
use crate::ring::ids::{NodeId, RangeId};
use crate::ring::meta::Map;
use leaders::Leaders;
use members::Member;
use slack::Slack;
use trilith_store::sorted::SortedMap;
use trilith_store::{Runtime, Storage};
use view::View;

/// What this node knows of the cluster, and its way to the other nodes.
pub struct Cluster<S: Storage, R: Runtime> {
    env: Arc<Env<S, R>>,
    /// The newest map. The view has it a moment later, once the shards know it.
    map: Mutex<Option<Arc<Map>>>,
    view: ArcSwap<View>,
    condition: Mutex<Condition>,
    leaders: Leaders,
    members: Mutex<SortedMap<NodeId, Member>>,
    /// The smallest quota that another member has announced, whether or not it is up now.
    smallest_quota: AtomicU64,
    slack: Mutex<Slack>,
    /// Requests to the drivers of other nodes.
    requests: Mutex<Requests>,
}

impl<S: Storage, R: Runtime> Cluster<S, R> {
    pub fn new(env: &Arc<Env<S, R>>) -> Self {
        Self {
            env: Arc::clone(env),
            map: Mutex::default(),
            view: ArcSwap::from_pointee(View::unknown(env.id)),
            condition: Mutex::default(),
            leaders: Leaders::default(),
            members: Mutex::default(),
            smallest_quota: AtomicU64::new(u64::MAX),
            slack: Mutex::default(),
            // A random start keeps the request numbers of this process apart from those of earlier ones.
            requests: Mutex::new(Requests::new(env.runtime.seed() >> 2)),
        }
    }

    #[inline]
    pub fn view(&self) -> Guard<Arc<View>> {
        self.view.load()
    }

    pub fn map(&self) -> Option<Arc<Map>> {
        self.map.lock().clone()
    }

    /// The version of the map; 0 for none.
    pub fn map_version(&self) -> u64 {
        self.map.lock().as_ref().map_or(0, |map| map.version)
    }

    #[inline]
    pub fn is_single_node(&self) -> bool {
        self.view().is_single_node()
    }

    /// The semantics that every member knows: commands of later ones must not reach a log or another node.
    pub fn semantics(&self) -> u8 {
        match &self.view().map {
            Some(map) => map.semantics,
            None => self.env.transport.oldest_semantics(),
        }
    }

    /// Whether every member knows semantics 4, which introduced calls, memory quotas and eviction.
    pub fn is_upgraded(&self) -> bool {
        self.semantics() >= 4
    }

    /// Whether a map has the other mode. It is then that of another cluster, whose replicas this store would misread.
    pub fn is_foreign(&self, map: &Map) -> bool {
        let is_foreign = map.mode != self.env.mode;
        if is_foreign {
            tracing::warn!(
                "ignoring the map of a cluster in {} mode, because this node is in {} mode",
                map.mode,
                self.env.mode
            );
        }
        is_foreign
    }

    /// Adopts a map if it is newer than the one known, and returns whether it is. `time_of_keys` dates the archive's
    /// record of changed libraries.
    pub fn adopt(&self, map: &Map, time_of_keys: impl FnOnce() -> u64) -> bool {
        let mut known = self.map.lock();
        if self.is_foreign(map) || map.version <= known.as_ref().map_or(0, |map| map.version) {
            return false;
        }
        *known = Some(Arc::new(map.clone()));
        self.set_members(map);
        // The lock is held, so that the transport learns maps in their order.
        self.env.transport.learn(map);
        let libraries = map.libraries.values().cloned().collect();
        (self.env.store.archiver()).set_libraries(libraries, time_of_keys);
        true
    }

    /// The other node to ask about a range after `tries` failed attempts. The likeliest comes first.
    pub fn next_holder(&self, range: RangeId, tries: usize) -> Option<NodeId> {
        let view = self.view();
        let route = view.routes.get(range as usize).copied();
        let holders = (view.map.iter()).flat_map(|map| map.wanted(range).0.into_owned());
        let mut nodes: Vec<NodeId> = Vec::new();
        for node in route.into_iter().chain(holders) {
            if node != self.env.id && !view.silent.contains(&node) && !nodes.contains(&node) {
                nodes.push(node);
            }
        }
        nodes.get(tries % nodes.len().max(1)).copied()
    }
}
