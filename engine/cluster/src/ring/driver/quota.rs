//! The memory quota that new entries state. Every replica applies them, so it is that of the smallest member.
//!
//! Members announce their quotas with their heartbeats. One that has not been heard from yet, or that has restarted
//! with less memory, may have to apply an entry with a larger quota: it then exceeds its budget for that entry.

use std::sync::atomic::Ordering::Relaxed;

use super::inner::Inner;
use crate::ring::ids::NodeId;
use crate::ring::node::Said;
use trilith_redis::command::{Bounds, METERED_SINCE, Quota};
use trilith_store::{Runtime, Storage};

impl<S: Storage, R: Runtime> Inner<S, R> {
    fn cluster_quota(&self) -> Quota {
        let others = self.smallest_quota.load(Relaxed);
        Quota::Memory(self.store.command_bytes().min(others))
    }

    /// What new entries state; `None` while some member knows neither collections nor databases.
    pub(super) fn bounds(&self) -> Option<Bounds> {
        let semantics = self.semantics();
        let quota = match semantics {
            METERED_SINCE.. => self.cluster_quota(),
            3 => Quota::Saved(self.store.entry_bytes()),
            _ => return None,
        };
        Some(Bounds {
            semantics,
            ..self.store.bounds(quota)
        })
    }

    /// The bounds of what runs on an overlay, and is logged as its effects.
    pub(super) fn overlay_bounds(&self) -> Bounds {
        let semantics = self.semantics();
        let quota = match semantics {
            METERED_SINCE.. => self.cluster_quota(),
            // An older member stops at an entry that its memtable cannot hold.
            _ => Quota::Memory(self.store.entry_bytes() as u64),
        };
        Bounds {
            semantics,
            ..self.store.bounds(quota)
        }
    }

    /// The announcement of this node's quota, if every member can read it.
    pub(super) fn own_quota(&self, semantics: u8) -> Option<Said> {
        (semantics >= METERED_SINCE).then(|| Said::Quota(self.store.command_bytes()))
    }

    /// Records the quota that another member has announced.
    pub(super) fn note_quota(&self, node: NodeId, bytes: u64) {
        let mut heard = self.heard.lock();
        heard.note_quota(node, bytes);
        self.smallest_quota.store(heard.smallest_quota(), Relaxed);
    }
}
