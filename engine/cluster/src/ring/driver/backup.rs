//! Pins a range, or all ranges of a lone node, for a backup, once it is confirmed that the replica here has every
//! acknowledged write.

use std::sync::Arc;

use super::inner::Inner;
use crate::ring::effect::{Outcome, ReadLevel};
use crate::ring::ids::RangeId;
use crate::ring::store::{RangeBackup, StoreBackup};
use trilith_store::{Error, ErrorKind, Result, Runtime, Storage};

const REPLACED: &str = "the replica on this node is being replaced";

fn failed(kind: ErrorKind, detail: impl Into<String>) -> Error {
    Error::new(kind, "backing up a range", detail)
}

impl<S: Storage, R: Runtime> Inner<S, R> {
    pub(super) async fn backup(self: &Arc<Self>, range: RangeId) -> Result<RangeBackup<S, R>> {
        if let Some(error) = self.failure() {
            return Err(error);
        }
        if !self.is_here(range) {
            return Err(failed(
                ErrorKind::Invalid,
                "this node has no replica of the range",
            ));
        }
        // Under exclusive ownership no other node votes in the range, and every acknowledged write is applied.
        if let Some(turn) = self.local.turn(range) {
            let pinned = self.store.backup(range).await?;
            if self.local.turn(range) == Some(turn) {
                return Ok(pinned);
            }
        }
        let index = self.confirm_index(range).await?;
        let pinned = self.store.backup(range).await?;
        if pinned.position().at.index < index {
            return Err(failed(ErrorKind::Failed, REPLACED));
        }
        Ok(pinned)
    }

    pub(super) async fn backup_all(self: &Arc<Self>) -> Result<Option<StoreBackup<S, R>>> {
        if let Some(error) = self.failure() {
            return Err(error);
        }
        if !self.is_all() {
            return Ok(None);
        }
        let mut confirmed = Vec::new();
        for range in self.mode.ranges() {
            confirmed.push(match self.local.has(range) {
                true => 0,
                false => self.confirm_index(range).await?,
            });
        }
        let pinned = self.store.backup_all().await?;
        if pinned
            .indexes()
            .zip(confirmed)
            .any(|(has, must)| has < must)
        {
            return Err(failed(ErrorKind::Failed, REPLACED));
        }
        // A node may have joined meanwhile.
        Ok(self.is_all().then_some(pinned))
    }

    /// An index of the range that includes every acknowledged write, once it is applied here.
    async fn confirm_index(self: &Arc<Self>, range: RangeId) -> Result<u64> {
        let level = ReadLevel::Strong { at_least: 0 };
        let outcome = self.read_index(range, level).await;
        let Outcome::Read { index, .. } = outcome else {
            let detail =
                format!("cannot confirm that the replica on this node is up to date: {outcome:?}");
            return Err(failed(ErrorKind::Failed, detail));
        };
        Ok(index)
    }
}
