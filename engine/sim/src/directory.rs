//! The files that a server keeps in a data directory beside the store: its lineage (history of starts), the last seen state
//! of the other members, and the cluster map. They are copied, rolled back and lost together with the machine's disk.

use std::sync::Arc;

use parking_lot::Mutex;

use trilith_cluster::ring::NodeId;
use trilith_cluster::ring::lineage::{LastSeenRun, Lineage};
use trilith_cluster::ring::meta::ClusterMap;
use trilith_store::sorted::SortedMap;

/// The last seen process start and WAL position of each other member, used to detect copied directories (ring rule 18).
pub(super) type LastSeenRuns = SortedMap<NodeId, LastSeenRun>;

#[derive(Default)]
pub(super) struct NodeFiles {
    /// The history of process starts. Shared with a starting process, which appends its own.
    pub(super) lineage: Arc<Mutex<Lineage>>,
    pub(super) last_seen: LastSeenRuns,
    /// The previous value of `last_seen`. The latest is not synced, so a power loss reverts to this one.
    pub(super) synced_last_seen: LastSeenRuns,
    pub(super) map: Option<ClusterMap>,
}

impl NodeFiles {
    pub(super) fn save_last_seen(&mut self, sightings: LastSeenRuns) {
        self.synced_last_seen = std::mem::replace(&mut self.last_seen, sightings);
    }

    pub(super) fn lose_power(&mut self) {
        self.last_seen = self.synced_last_seen.clone();
    }

    /// Returns a deep copy.
    pub(super) fn copy(&self) -> Self {
        Self {
            lineage: Arc::new(Mutex::new(self.lineage.lock().clone())),
            last_seen: self.last_seen.clone(),
            synced_last_seen: self.synced_last_seen.clone(),
            map: self.map.clone(),
        }
    }
}
