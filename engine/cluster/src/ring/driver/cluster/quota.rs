//! The per-command memory quota recorded in new entries. Every replica applies every entry, so the recorded quota is
//! the minimum of the members' quotas.
//!
//! Members announce their quotas in heartbeats. A member that has not announced one yet, or has restarted with less
//! memory, may have to apply an entry with a larger quota. That member then exceeds its memory budget for the entry,
//! which is too minor to justify a cluster map change at every start.

use std::sync::atomic::Ordering::Relaxed;

use super::Cluster;
use crate::ring::mux::PeerMessage;
use trilith_redis::command::{ApplyParams, METERED_SINCE, Quota};
use trilith_store::{Runtime, Storage};

impl<S: Storage, R: Runtime> Cluster<S, R> {
    fn cluster_quota(&self) -> Quota {
        let others = self.smallest_quota.load(Relaxed);
        Quota::Memory(self.env.store.max_command_bytes().min(others))
    }

    /// Returns the quota, limits and semantics version to record in new entries, or `None` while some member supports
    /// neither collections nor databases.
    pub fn apply_params(&self) -> Option<ApplyParams> {
        let semantics = self.semantics();
        let quota = match semantics {
            METERED_SINCE.. => self.cluster_quota(),
            3 => Quota::SavedBytes(self.env.store.max_entry_bytes()),
            _ => return None,
        };
        Some(ApplyParams {
            semantics,
            ..self.env.store.apply_params(quota)
        })
    }

    /// Returns the quota, limits and semantics version for commands that run on an overlay (a private write buffer) and log
    /// only their resulting writes.
    pub fn overlay_params(&self) -> ApplyParams {
        let semantics = self.semantics();
        let quota = match semantics {
            METERED_SINCE.. => self.cluster_quota(),
            // A member of an older version stops on an entry that does not fit in its memtable.
            _ => Quota::Memory(self.env.store.max_entry_bytes() as u64),
        };
        ApplyParams {
            semantics,
            ..self.env.store.apply_params(quota)
        }
    }

    /// Returns the message that announces this node's quota, if every member can decode it.
    pub(super) fn quota_message(&self, semantics: u8) -> Option<PeerMessage> {
        (semantics >= METERED_SINCE).then(|| PeerMessage::Quota(self.env.store.max_command_bytes()))
    }
}
