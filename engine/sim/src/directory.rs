//! The files that a server keeps in a data directory beside the store: its lineage, its sightings of the other members, and
//! the cluster map. They are copied, rolled back and lost together with the machine's disk.

use std::sync::Arc;

use parking_lot::Mutex;

use trilith_cluster::ring::NodeId;
use trilith_cluster::ring::lineage::{LastSeenRun, Lineage};
use trilith_cluster::ring::meta::ClusterMap;
use trilith_store::sorted::SortedMap;

/// The last seen run and WAL position of each other member (ring rule 18).
pub(super) type Sightings = SortedMap<NodeId, LastSeenRun>;

#[derive(Default)]
pub(super) struct Directory {
    /// Shared with a starting process, which appends its own run.
    pub(super) lineage: Arc<Mutex<Lineage>>,
    pub(super) sightings: Sightings,
    /// The previous sightings. The latest are not synced, so a power loss reverts to these.
    pub(super) synced_sightings: Sightings,
    pub(super) map: Option<ClusterMap>,
}

impl Directory {
    pub(super) fn save_sightings(&mut self, sightings: Sightings) {
        self.synced_sightings = std::mem::replace(&mut self.sightings, sightings);
    }

    pub(super) fn lose_power(&mut self) {
        self.sightings = self.synced_sightings.clone();
    }

    /// Returns a deep copy.
    pub(super) fn copy(&self) -> Self {
        Self {
            lineage: Arc::new(Mutex::new(self.lineage.lock().clone())),
            sightings: self.sightings.clone(),
            synced_sightings: self.synced_sightings.clone(),
            map: self.map.clone(),
        }
    }
}
