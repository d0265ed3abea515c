//! Storage jobs: work that may have to wait for the storage, and its results.

use std::sync::Arc;

use crate::ring::driver::Env;
use crate::ring::effect::{Effect, Input, LogRequest};
use crate::ring::entry::{Entry, EntryExt as _};
use crate::ring::ids::{Index, LogId, META, RangeId};
use crate::ring::membership::{Configuration, Member};
use crate::ring::message::ScrubSpan;
use crate::ring::meta::{ClusterMap, apply_entry, decode_map};
use crate::ring::store::{PositionedRead, RangeSnapshot, RangeStore, WalAppendEnd};
use trilith_redis::command::Reply;
use trilith_store::sorted::SortedMap;
use trilith_store::storage::Durability;
use trilith_store::{Result, Runtime, Storage};

/// Appends that are made durable in one batch.
pub struct SyncBatch {
    pub(super) append_end: WalAppendEnd,
    pub(super) synced: bool,
    /// The last append of each replica.
    pub(super) appends: SortedMap<(RangeId, LogId), u64>,
}

/// The purpose for which a state is pinned. A pinned state can be read while further entries are applied.
pub enum PinPurpose {
    /// The snapshot with this ID.
    Snapshot(u64),
    /// A checksum of a span of the state, as of the entry at this index.
    Digest(Index, ScrubSpan),
}

/// A unit of storage work. A job on a range identifies its replica by incarnation.
pub enum StorageJob<S: Storage, R: Runtime> {
    Persist(SyncBatch),
    CreateReplica(RangeId, Member),
    Apply(RangeId, LogId, Vec<Arc<Entry>>, Vec<PositionedRead<S, R>>),
    /// Pin the applied state.
    Pin(RangeId, LogId, PinPurpose),
    /// Read a part of a snapshot, given the snapshot ID and the part number.
    SnapshotRead(RangeId, LogId, Arc<RangeSnapshot<S, R>>, u64, u64),
    Digest(RangeId, LogId, Arc<RangeSnapshot<S, R>>, Index, ScrubSpan),
    ReadLog(RangeId, LogId, LogRequest),
    /// Any other effect, which runs serially within its range.
    Effect(RangeId, LogId, Effect),
    /// Read the cluster map.
    ReadMap,
}

impl<S: Storage, R: Runtime> StorageJob<S, R> {
    /// Whether the job may keep a CPU or the disk busy for long, and can run in the background.
    pub(super) fn is_long_running(&self) -> bool {
        matches!(
            self,
            // Creating a replica in place of an earlier one may scan the whole hash table.
            Self::CreateReplica(..)
                | Self::SnapshotRead(..)
                | Self::Digest(..)
                | Self::ReadLog(..)
                | Self::Effect(
                    _,
                    _,
                    Effect::StoreSnapshotPart { .. }
                        | Effect::SnapshotInstall { .. }
                        | Effect::Destroy
                )
        )
    }
}

/// The result of a [`StorageJob`].
pub enum Completion<S: Storage, R: Runtime> {
    Persisted(SyncBatch, Result<()>),
    Applied(RangeId, LogId, LogId, Result<Vec<(Index, Reply)>>),
    Pinned(RangeId, LogId, PinPurpose, Result<Arc<RangeSnapshot<S, R>>>),
    /// A read of a pinned state, or of the log.
    Read(RangeId, LogId, Result<Input>),
    Effect(RangeId, LogId, Result<Option<Input>>),
    Map(Result<Option<ClusterMap>>),
}

/// Runs a storage job. Futures off the write path are boxed, because a future is as large as the largest one that it
/// awaits, and each write creates two instances of this function's future.
pub async fn run_job<S: Storage, R: Runtime>(
    env: &Env<S, R>,
    job: StorageJob<S, R>,
) -> Completion<S, R> {
    let store = &env.store;
    match job {
        StorageJob::Persist(batch) => {
            let durability = match batch.synced {
                true => Durability::Synced,
                false => Durability::Written,
            };
            let result = store
                .ranges()
                .await_durable(batch.append_end, durability)
                .await;
            Completion::Persisted(batch, result)
        }
        #[cfg(feature = "peers")]
        StorageJob::CreateReplica(range, me) => {
            let result = Box::pin(store.create_replica(range, me, &Configuration::unknown())).await;
            Completion::Effect(range, me.incarnation, result.map(|()| None))
        }
        StorageJob::Apply(range, incarnation, entries, reads) => {
            let upto = entries.last().map_or(LogId::default(), |entry| entry.id());
            let replies = match range {
                META => Box::pin(store.apply_meta(&entries, apply_entry)).await,
                _ => store.apply_with_reads(range, &entries, &reads).await,
            };
            Completion::Applied(range, incarnation, upto, replies)
        }
        #[cfg(feature = "peers")]
        StorageJob::Pin(range, incarnation, purpose) => {
            let pinned = Box::pin(store.open_snapshot(range)).await.map(Arc::new);
            Completion::Pinned(range, incarnation, purpose, pinned)
        }
        #[cfg(feature = "peers")]
        StorageJob::SnapshotRead(range, incarnation, snapshot, id, number) => {
            let part_bytes = env.options.snapshot_part_bytes;
            let read = || store.read_snapshot_part(&snapshot, number, part_bytes);
            let part = Box::pin(store.retry_when_full(read)).await;
            let input = part.map(|(bytes, last)| Input::SnapshotRead {
                id,
                number,
                bytes,
                last,
            });
            Completion::Read(range, incarnation, input)
        }
        #[cfg(feature = "peers")]
        StorageJob::Digest(range, incarnation, snapshot, at, span) => {
            let digest = Box::pin(store.retry_when_full(|| store.digest(&snapshot, &span))).await;
            let input = digest.map(|(digest, next)| Input::DigestComputed { at, digest, next });
            Completion::Read(range, incarnation, input)
        }
        #[cfg(feature = "peers")]
        StorageJob::ReadLog(range, incarnation, request) => {
            let found = Box::pin(store.read_log(range, request)).await;
            Completion::Read(range, incarnation, Ok(Input::LogRead { request, found }))
        }
        StorageJob::Effect(range, incarnation, effect) => {
            let input = Box::pin(execute_effect(store, range, effect)).await;
            Completion::Effect(range, incarnation, input)
        }
        StorageJob::ReadMap => Completion::Map(Box::pin(read_map(store)).await),
        #[cfg(not(feature = "peers"))]
        StorageJob::CreateReplica(..)
        | StorageJob::Pin(..)
        | StorageJob::SnapshotRead(..)
        | StorageJob::Digest(..)
        | StorageJob::ReadLog(..) => {
            unreachable!("only other nodes cause these jobs")
        }
    }
}

async fn execute_effect<S: Storage, R: Runtime>(
    store: &RangeStore<S, R>,
    range: RangeId,
    effect: Effect,
) -> Result<Option<Input>> {
    match effect {
        #[cfg(feature = "peers")]
        Effect::StoreSnapshotPart {
            id,
            number,
            bytes,
            last,
        } => {
            let stored = store.store_snapshot_part(range, (id, number), bytes, last);
            let next = stored.await?;
            return Ok(Some(Input::PartStored { id, next }));
        }
        #[cfg(feature = "peers")]
        Effect::SnapshotInstall { head, state } => {
            store.install_snapshot(range, &head, state).await?;
            return Ok(Some(Input::SnapshotInstalled { id: head.id }));
        }
        Effect::DiscardSnapshotParts => store.discard_snapshot_parts(range).await?,
        #[cfg(feature = "peers")]
        Effect::SaveLostWrites {
            entries,
            last_common,
        } => store.save_lost_writes(range, &entries, last_common).await?,
        Effect::Destroy => store.destroy(range).await?,
        _ => {}
    }
    Ok(None)
}

/// Reads the cluster map from the meta range's state, if this node has one.
pub async fn read_map<S: Storage, R: Runtime>(
    store: &RangeStore<S, R>,
) -> Result<Option<ClusterMap>> {
    let state = store.retry_when_full(|| store.meta()).await?;
    decode_map(state.as_deref().unwrap_or_default())
}
