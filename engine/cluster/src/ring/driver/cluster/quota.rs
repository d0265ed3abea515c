//! The memory quota that new entries state. Every replica applies them, so it is that of the smallest member.
//!
//! Members announce their quotas with their heartbeats. One that has not been heard from yet, or that has restarted
//! with less memory, may have to apply an entry with a larger quota. It then exceeds its budget for that entry, which
//! does not justify a change of the map at every start.

use std::sync::atomic::Ordering::Relaxed;

use super::Cluster;
use crate::ring::node::Said;
use trilith_redis::command::{Bounds, METERED_SINCE, Quota};
use trilith_store::{Runtime, Storage};

impl<S: Storage, R: Runtime> Cluster<S, R> {
    fn cluster_quota(&self) -> Quota {
        let others = self.smallest_quota.load(Relaxed);
        Quota::Memory(self.env.store.command_bytes().min(others))
    }

    /// What new entries state; `None` while some member knows neither collections nor databases.
    pub fn bounds(&self) -> Option<Bounds> {
        let semantics = self.semantics();
        let quota = match semantics {
            METERED_SINCE.. => self.cluster_quota(),
            3 => Quota::SavedBytes(self.env.store.entry_bytes()),
            _ => return None,
        };
        Some(Bounds {
            semantics,
            ..self.env.store.bounds(quota)
        })
    }

    /// The bounds of what runs on an overlay, and is logged as its effects.
    pub fn overlay_bounds(&self) -> Bounds {
        let semantics = self.semantics();
        let quota = match semantics {
            METERED_SINCE.. => self.cluster_quota(),
            // An older member stops at an entry that its memtable cannot hold.
            _ => Quota::Memory(self.env.store.entry_bytes() as u64),
        };
        Bounds {
            semantics,
            ..self.env.store.bounds(quota)
        }
    }

    /// The announcement of this node's quota, if every member can read it.
    pub(super) fn own_quota(&self, semantics: u8) -> Option<Said> {
        (semantics >= METERED_SINCE).then(|| Said::Quota(self.env.store.command_bytes()))
    }
}
