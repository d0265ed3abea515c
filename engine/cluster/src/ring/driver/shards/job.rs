//! Work that may have to wait for the storage, and its results.

use std::sync::Arc;

use crate::ring::driver::Env;
use crate::ring::effect::{Effect, Input, LogRequest};
use crate::ring::entry::{Entry, EntryExt as _};
use crate::ring::ids::{Index, LogId, META, RangeId};
use crate::ring::membership::{Configuration, Member};
use crate::ring::message::ScrubSpan;
use crate::ring::meta::{Map, apply_entry, decode_map};
use crate::ring::store::{PlacedRider, RangeSnapshot, RangeStore, Ticket};
use trilith_redis::command::Reply;
use trilith_store::sorted::SortedMap;
use trilith_store::storage::Durability;
use trilith_store::{Result, Runtime, Storage};

/// Appends that are made durable in one batch.
pub struct SyncBatch {
    pub(super) ticket: Ticket,
    pub(super) synced: bool,
    /// The last append of each replica.
    pub(super) appends: SortedMap<(RangeId, LogId), u64>,
}

/// What a state is pinned for. It can be read while further entries are applied.
pub enum Pinned {
    /// A snapshot of this number.
    Snapshot(u64),
    /// A checksum of a span of it, as of this entry.
    Digest(Index, ScrubSpan),
}

/// A piece of work. A job about a range names the replica that it is for.
pub enum StorageJob<S: Storage, R: Runtime> {
    Settle(SyncBatch),
    Begin(RangeId, Member),
    Apply(RangeId, LogId, Vec<Arc<Entry>>, Vec<PlacedRider<S, R>>),
    /// Pin the applied state.
    Pin(RangeId, LogId, Pinned),
    /// Read a part of a snapshot, given the number of each.
    SnapshotRead(RangeId, LogId, Arc<RangeSnapshot<S, R>>, u64, u64),
    Digest(RangeId, LogId, Arc<RangeSnapshot<S, R>>, Index, ScrubSpan),
    ReadLog(RangeId, LogId, LogRequest),
    /// Any other effect that runs alone in its range.
    Effect(RangeId, LogId, Effect),
    /// Read the map.
    Map,
}

impl<S: Storage, R: Runtime> StorageJob<S, R> {
    /// Whether it may keep a processor or the disk busy for long, and can run in the background.
    pub(super) fn is_long(&self) -> bool {
        matches!(
            self,
            // Beginning a replica where another one was may walk the whole hash table.
            Self::Begin(..)
                | Self::SnapshotRead(..)
                | Self::Digest(..)
                | Self::ReadLog(..)
                | Self::Effect(
                    _,
                    _,
                    Effect::ChunkStore { .. } | Effect::SnapshotInstall { .. } | Effect::Destroy
                )
        )
    }
}

/// The result of a job.
pub enum Done<S: Storage, R: Runtime> {
    Settled(SyncBatch, Result<()>),
    Applied(RangeId, LogId, LogId, Result<Vec<(Index, Reply)>>),
    Pinned(RangeId, LogId, Pinned, Result<Arc<RangeSnapshot<S, R>>>),
    /// A read of a pinned state, or of the log.
    Read(RangeId, LogId, Result<Input>),
    Effect(RangeId, LogId, Result<Option<Input>>),
    Map(Result<Option<Map>>),
}

/// Does a job. What no write has to wait for is boxed: a future is as large as the largest one that it awaits, and each
/// write makes two of this one.
pub async fn perform<S: Storage, R: Runtime>(env: &Env<S, R>, job: StorageJob<S, R>) -> Done<S, R> {
    let store = &env.store;
    match job {
        StorageJob::Settle(batch) => {
            let at_least = match batch.synced {
                true => Durability::Synced,
                false => Durability::Written,
            };
            let settled = store.ranges().await_durable(batch.ticket, at_least).await;
            Done::Settled(batch, settled)
        }
        StorageJob::Begin(range, me) => {
            let begun = Box::pin(store.found(range, me, &Configuration::unknown())).await;
            Done::Effect(range, me.incarnation, begun.map(|()| None))
        }
        StorageJob::Apply(range, incarnation, entries, riders) => {
            let upto = entries.last().map_or(LogId::default(), |entry| entry.id());
            let replies = match range {
                META => Box::pin(store.apply_meta(&entries, apply_entry)).await,
                _ => store.apply_with_riders(range, &entries, &riders).await,
            };
            Done::Applied(range, incarnation, upto, replies)
        }
        StorageJob::Pin(range, incarnation, what_for) => {
            let pinned = Box::pin(store.snapshot_open(range)).await.map(Arc::new);
            Done::Pinned(range, incarnation, what_for, pinned)
        }
        StorageJob::SnapshotRead(range, incarnation, snapshot, id, number) => {
            let read = || store.snapshot_read(&snapshot, number, env.options.part_bytes);
            let part = Box::pin(store.with_room(read)).await;
            let input = part.map(|(bytes, last)| Input::SnapshotRead {
                id,
                number,
                bytes,
                last,
            });
            Done::Read(range, incarnation, input)
        }
        StorageJob::Digest(range, incarnation, snapshot, at, span) => {
            let digest = Box::pin(store.with_room(|| store.digest(&snapshot, &span))).await;
            let input = digest.map(|(digest, next)| Input::Digested { at, digest, next });
            Done::Read(range, incarnation, input)
        }
        StorageJob::ReadLog(range, incarnation, request) => {
            let found = Box::pin(store.read_log(range, request)).await;
            Done::Read(range, incarnation, Ok(Input::LogRead { request, found }))
        }
        StorageJob::Effect(range, incarnation, effect) => {
            let input = Box::pin(carry_out(store, range, effect)).await;
            Done::Effect(range, incarnation, input)
        }
        StorageJob::Map => Done::Map(Box::pin(read_map(store)).await),
    }
}

async fn carry_out<S: Storage, R: Runtime>(
    store: &RangeStore<S, R>,
    range: RangeId,
    effect: Effect,
) -> Result<Option<Input>> {
    match effect {
        Effect::ChunkStore {
            id,
            number,
            bytes,
            last,
        } => {
            let next = store.chunk_store(range, (id, number), bytes, last).await?;
            return Ok(Some(Input::ChunkStored { id, next }));
        }
        Effect::SnapshotInstall { head, state } => {
            store.snapshot_install(range, &head, state).await?;
            return Ok(Some(Input::SnapshotInstalled { id: head.id }));
        }
        Effect::DiscardChunks => store.discard_chunks(range).await?,
        Effect::WriteLost { entries, behind } => store.write_lost(range, &entries, behind).await?,
        Effect::Destroy => store.destroy(range).await?,
        _ => {}
    }
    Ok(None)
}

/// The map in the meta range's state, if this node has that.
pub async fn read_map<S: Storage, R: Runtime>(store: &RangeStore<S, R>) -> Result<Option<Map>> {
    let state = store.with_room(|| store.meta()).await?;
    decode_map(state.as_deref().unwrap_or_default())
}
