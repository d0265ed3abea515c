//! Pins a range, or all ranges of a single node, for a backup, after confirming that the local replica has every
//! acknowledged write.

use super::Admin;
use crate::ring::effect::ReadLevel;
use crate::ring::ids::RangeId;
use crate::ring::store::{RangeBackup, StoreBackup};
use trilith_store::{Error, ErrorKind, Result, Runtime, Storage};

const REPLICA_REPLACED_MESSAGE: &str = "the replica on this node is being replaced";

fn backup_error(kind: ErrorKind, detail: impl Into<String>) -> Error {
    Error::new(kind, "backing up a range", detail)
}

impl<S: Storage, R: Runtime> Admin<S, R> {
    pub async fn backup(&self, range: RangeId) -> Result<RangeBackup<S, R>> {
        if let Some(error) = self.env.failure() {
            return Err(error);
        }
        if !self.shards.has_replica(range) {
            let detail = "this node has no replica of the range";
            return Err(backup_error(ErrorKind::Invalid, detail));
        }
        let index = self.await_read_index(range).await?;
        let pinned = self.env.store.backup(range).await?;
        if pinned.position().at.index < index {
            return Err(backup_error(ErrorKind::Failed, REPLICA_REPLACED_MESSAGE));
        }
        Ok(pinned)
    }

    pub async fn backup_all(&self) -> Result<Option<StoreBackup<S, R>>> {
        if let Some(error) = self.env.failure() {
            return Err(error);
        }
        if !self.cluster.is_single_node() {
            return Ok(None);
        }
        let mut confirmed = Vec::new();
        for range in self.env.mode.ranges() {
            confirmed.push(self.await_read_index(range).await?);
        }
        let pinned = self.env.store.backup_all().await?;
        let is_behind = |(index, required): (u64, u64)| index < required;
        if pinned.indexes().zip(confirmed).any(is_behind) {
            return Err(backup_error(ErrorKind::Failed, REPLICA_REPLACED_MESSAGE));
        }
        // A node may have joined meanwhile.
        Ok(self.cluster.is_single_node().then_some(pinned))
    }

    /// Waits until the local replica has applied every acknowledged write, and returns the read index.
    async fn await_read_index(&self, range: RangeId) -> Result<u64> {
        let level = ReadLevel::Strong { min_replicas: 0 };
        (self.logs.read_barrier(range, level).await).map_err(|outcome| {
            let detail =
                format!("cannot confirm that the replica on this node is up to date: {outcome:?}");
            backup_error(ErrorKind::Failed, detail)
        })
    }
}
