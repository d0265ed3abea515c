//! This node's cluster state: the cluster map, the other members, range leaders, and messaging to other nodes.

pub mod leaders;
mod members;
pub mod messages;
mod probation;
mod quota;
mod reports;
mod timeout_extensions;
pub mod view;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use arc_swap::{ArcSwap, Guard};
use parking_lot::Mutex;

use super::Env;
use super::requests::PendingRequests;
use crate::ring::health::Condition;
use crate::ring::ids::{NodeId, RangeId};
use crate::ring::meta::ClusterMap;
use leaders::Leaders;
use members::MemberState;
use timeout_extensions::TimeoutExtensions;
use trilith_store::sorted::SortedMap;
use trilith_store::{Runtime, Storage};
use view::View;

/// Tracks the cluster's state, and sends messages to the other nodes.
pub struct Cluster<S: Storage, R: Runtime> {
    env: Arc<Env<S, R>>,
    /// The newest cluster map. A new map reaches the shards first, and the view slightly later.
    map: Mutex<Option<Arc<ClusterMap>>>,
    view: ArcSwap<View>,
    condition: Mutex<Condition>,
    leaders: Leaders,
    members: Mutex<SortedMap<NodeId, MemberState>>,
    /// The smallest per-command memory quota that another member has announced, whether or not it is up now.
    smallest_quota: AtomicU64,
    extensions: Mutex<TimeoutExtensions>,
    /// Requests to the drivers of other nodes.
    requests: Mutex<PendingRequests>,
}

impl<S: Storage, R: Runtime> Cluster<S, R> {
    pub fn new(env: &Arc<Env<S, R>>) -> Self {
        Self {
            env: Arc::clone(env),
            map: Mutex::default(),
            view: ArcSwap::from_pointee(View::empty(env.id)),
            condition: Mutex::default(),
            leaders: Leaders::default(),
            members: Mutex::default(),
            smallest_quota: AtomicU64::new(u64::MAX),
            extensions: Mutex::default(),
            // A random start keeps this process's request IDs distinct from those of earlier processes.
            requests: Mutex::new(PendingRequests::new(env.runtime.seed() >> 2)),
        }
    }

    #[inline]
    pub fn view(&self) -> Guard<Arc<View>> {
        self.view.load()
    }

    pub fn map(&self) -> Option<Arc<ClusterMap>> {
        self.map.lock().clone()
    }

    /// Returns the cluster map's version, or 0 if there is no map.
    pub fn map_version(&self) -> u64 {
        self.map.lock().as_ref().map_or(0, |map| map.version)
    }

    #[inline]
    pub fn is_single_node(&self) -> bool {
        self.view().is_single_node()
    }

    /// Returns the semantics version that all members support. Commands of later versions must not reach a log or another
    /// node.
    pub fn semantics(&self) -> u8 {
        match &self.view().map {
            Some(map) => map.semantics,
            None => self.env.transport.oldest_semantics(),
        }
    }

    /// Whether every member supports semantics version 4, which introduced forwarding of scripts and WATCH, memory quotas
    /// and eviction.
    pub fn supports_semantics_v4(&self) -> bool {
        self.semantics() >= 4
    }

    /// Whether a cluster map has a different mode than this node. Such a map belongs to another cluster, whose replicas
    /// this store would misread.
    pub fn has_different_mode(&self, map: &ClusterMap) -> bool {
        let has_different_mode = map.mode != self.env.mode;
        if has_different_mode {
            tracing::warn!(
                "ignoring the map of a cluster in {} mode, because this node is in {} mode",
                map.mode,
                self.env.mode
            );
        }
        has_different_mode
    }

    /// Adopts a cluster map if it is newer than the current one, and returns whether it was adopted. `data_range_time`
    /// timestamps library changes in the archive.
    pub fn adopt(&self, map: &ClusterMap, data_range_time: impl FnOnce() -> u64) -> bool {
        let mut current = self.map.lock();
        if self.has_different_mode(map)
            || map.version <= current.as_ref().map_or(0, |map| map.version)
        {
            return false;
        }
        *current = Some(Arc::new(map.clone()));
        self.set_members(map);
        // Keep the lock, so that the transport receives maps in order.
        self.env.transport.on_map_change(map);
        let libraries = map.libraries.values().cloned().collect();
        (self.env.store.archiver()).set_libraries(libraries, data_range_time);
        true
    }

    /// Returns the next peer to try for a range after `attempts` failures, starting with the likeliest leader.
    pub fn next_candidate(&self, range: RangeId, attempts: usize) -> Option<NodeId> {
        let view = self.view();
        let route = view.routes.get(range as usize).copied();
        let replicas = (view.map.iter()).flat_map(|map| map.target_placement(range).0.into_owned());
        let mut nodes: Vec<NodeId> = Vec::new();
        for node in route.into_iter().chain(replicas) {
            if node != self.env.id && !view.unreachable.contains(&node) && !nodes.contains(&node) {
                nodes.push(node);
            }
        }
        nodes.get(attempts % nodes.len().max(1)).copied()
    }
}
