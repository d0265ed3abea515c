//! Garbage collection: finds a range's expired keys and fields, and chunks that no value references any more. The range's
//! leader proposes their removal, so that all replicas remove the same records.

use bytes::Bytes;

use super::RangeStore;
use super::keys::data_range_number;
use crate::ring::ids::RangeId;
use trilith_redis::collection::{ChunkKey, Namespace};
use trilith_redis::command::{
    BUILD_PROGRESS_CHUNK, BuildProgress, DATABASES, Sweep, deadline_index_bounds,
    expire_fields_payload, expire_payload, field_deadline_index_bounds, garbage_marker_bounds,
    prune_payload, pruning_marker_bounds, split_deadline, split_garbage, sweep_payload,
};
use trilith_store::db::Range;
use trilith_store::sorted::SortedMap;
use trilith_store::{Result, Runtime, Storage};

/// The maximum number of keys or chunks that one entry removes.
const MAX_REMOVALS: usize = 512;

const MAX_HASHES_PER_BATCH: usize = 128;
const MAX_PRUNED_KEYS: usize = 4;

/// The progress of garbage collection in one range. Removed records remain as tombstones until they are compacted, so a
/// scan that restarted from the beginning for each batch would take quadratic time.
#[derive(Debug, Default)]
pub struct SweepCursor {
    from_ms: u64,
    /// For each database, the internal key at which to resume in the index of key deadlines.
    deadlines: SortedMap<u8, Vec<u8>>,
    /// For each database, the internal key at which to resume in the index of field deadlines.
    fields: SortedMap<u8, Vec<u8>>,
    /// The earliest field deadline that was skipped because its key is locked.
    earliest_skipped_deadline_ms: Option<u64>,
    /// The garbage marker of the last collection that was visited, which may have more chunks to remove.
    garbage: Option<Vec<u8>>,
}

impl SweepCursor {
    /// Creates a cursor that skips the deadlines before `from_ms`.
    pub fn from_deadline(from_ms: u64) -> Self {
        Self {
            from_ms,
            ..Self::default()
        }
    }
}

/// The payloads of a batch of removals, and the time at which the next removal is due.
type SweepBatch = (Vec<Bytes>, Option<u64>);

impl<S: Storage, R: Runtime> RangeStore<S, R> {
    /// Returns the next removals of expired keys and garbage, and advances `cursor` past them. The cursor is invalid unless
    /// the payloads are then applied.
    ///
    /// # Errors
    /// Storage errors.
    pub async fn next_removals(
        &self,
        range: RangeId,
        cursor: &mut SweepCursor,
        now_ms: u64,
    ) -> Result<SweepBatch> {
        let (mut payloads, mut next_ms) =
            self.next_expirations(range, cursor, now_ms, true).await?;
        let range = data_range_number(range)?;
        if self.range_meta(range).await?.garbage_count > 0 {
            let sweeps = self.garbage_chunks(range, cursor).await?;
            payloads.extend((!sweeps.is_empty()).then(|| sweep_payload(&sweeps)));
            payloads.extend(self.prune_payloads(range).await?);
            next_ms = Some(next_ms.map_or(now_ms, |next_ms| next_ms.min(now_ms)));
        }
        Ok((payloads, next_ms))
    }

    /// As [`Self::next_removals`], for expired keys and fields only. Removing fields from a locked key forces the lock's
    /// owner to recompute its result, so callers that can wait set `skip_locked`.
    pub(crate) async fn next_expirations(
        &self,
        range: RangeId,
        cursor: &mut SweepCursor,
        now_ms: u64,
        skip_locked: bool,
    ) -> Result<SweepBatch> {
        let range = data_range_number(range)?;
        let (mut payloads, mut next_ms) = (Vec::new(), Vec::new());
        let range_meta = self.range_meta(range).await?;
        for database in range_meta.databases_with_deadlines() {
            let namespace = Namespace { range, database };
            let (expired, later_ms) = self.expired_keys(namespace, cursor, now_ms).await?;
            payloads.extend((!expired.is_empty()).then(|| expire_payload(database, &expired)));
            next_ms.extend(later_ms);
        }
        for database in (0..DATABASES).filter(|&database| range_meta.has_field_deadlines(database))
        {
            let namespace = Namespace { range, database };
            let (due, later_ms) = self
                .hashes_with_expired_fields(namespace, cursor, now_ms, skip_locked)
                .await?;
            if !due.is_empty() {
                payloads.push(expire_fields_payload(self.limits(), database, &due));
            }
            next_ms.extend(
                later_ms
                    .into_iter()
                    .chain(cursor.earliest_skipped_deadline_ms),
            );
        }
        Ok((payloads, next_ms.into_iter().min()))
    }

    /// Returns a batch of hashes with expired fields, and the time of the next check. One log entry might not remove all of
    /// their expired fields, so the cursor stays at the first hash.
    async fn hashes_with_expired_fields(
        &self,
        namespace: Namespace,
        cursor: &mut SweepCursor,
        now_ms: u64,
        skip_locked: bool,
    ) -> Result<(Vec<(u64, Bytes)>, Option<u64>)> {
        let (prefix, end) = field_deadline_index_bounds(namespace);
        let first = || [&prefix[..], &cursor.from_ms.to_be_bytes()].concat();
        let start = cursor
            .fields
            .entry(namespace.database)
            .or_insert_with(first);
        let (mut index, mut found, mut next_ms) =
            (self.scan(Range::between(start, &end))?, Vec::new(), None);
        while found.len() < MAX_HASHES_PER_BATCH
            && let Some(index_key) = index.next_live_key().await?
            && let Some((deadline_ms, key)) = split_deadline(index_key)
        {
            if deadline_ms > now_ms {
                return Ok((found, next_ms.or(Some(deadline_ms))));
            }
            if skip_locked && self.key_locks().owner_of(key).is_some() {
                cursor.earliest_skipped_deadline_ms =
                    Some(deadline_ms.min(cursor.earliest_skipped_deadline_ms.unwrap_or(u64::MAX)));
                continue;
            }
            if found.is_empty() {
                index_key.clone_into(start);
                next_ms = Some(deadline_ms);
            }
            found.push((deadline_ms, Bytes::copy_from_slice(key)));
        }
        Ok((found, next_ms))
    }

    /// Returns a batch of expired keys with their deadlines, and the next deadline after the batch.
    async fn expired_keys(
        &self,
        namespace: Namespace,
        cursor: &mut SweepCursor,
        now_ms: u64,
    ) -> Result<(Vec<(u64, Bytes)>, Option<u64>)> {
        let (prefix, end) = deadline_index_bounds(namespace);
        let first = || [&prefix[..], &cursor.from_ms.to_be_bytes()].concat();
        let start = cursor
            .deadlines
            .entry(namespace.database)
            .or_insert_with(first);
        let mut found = Vec::new();
        let mut deadlines = self.scan(Range::between(start, &end))?;
        while let Some(index_key) = deadlines.next_live_key().await? {
            let Some((deadline_ms, key)) = split_deadline(index_key) else {
                continue;
            };
            if deadline_ms > now_ms || found.len() == MAX_REMOVALS {
                return Ok((found, Some(deadline_ms)));
            }
            found.push((deadline_ms, Bytes::copy_from_slice(key)));
            index_key.clone_into(start);
            start.push(0);
        }
        Ok((found, None))
    }

    /// Returns a batch of unreferenced chunks, grouped by collection.
    async fn garbage_chunks(&self, range: u16, cursor: &mut SweepCursor) -> Result<Vec<Sweep>> {
        let (first, end) = garbage_marker_bounds(range);
        let start = cursor.garbage.get_or_insert_with(|| first.to_vec());
        let mut markers = self.scan(Range::between(start, &end))?;
        let (mut sweeps, mut budget) = (Vec::new(), MAX_REMOVALS);
        while budget > 0
            && markers.next_live_key().await?.is_some()
            && let (index_key, value) = markers.current()
            && let Some(first) = split_garbage(index_key, value)
        {
            index_key.clone_into(start);
            let sweep = match self.read_build_progress(first).await? {
                Some(progress) if self.key_locks().has_owner(progress.owner) => continue,
                // The value was abandoned while it was being written. Remove its progress record first: until then, a
                // delayed write could add chunks that this scan would miss.
                Some(_) => Sweep {
                    database: first.namespace.database,
                    collection: first.collection,
                    chunks: vec![BUILD_PROGRESS_CHUNK],
                    next_chunk: Some(BUILD_PROGRESS_CHUNK + 1),
                },
                None => self.chunks_from(first, budget).await?,
            };
            // The collection's garbage marker and the range's metadata record are written too.
            budget = budget.saturating_sub(sweep.chunks.len() + 2);
            sweeps.push(sweep);
        }
        Ok(sweeps)
    }

    async fn read_build_progress(&self, first: ChunkKey) -> Result<Option<BuildProgress>> {
        let key = ChunkKey {
            chunk: BUILD_PROGRESS_CHUNK,
            ..first
        };
        let chunk = self.db().get(&key.internal_key()).await?;
        Ok(chunk.as_deref().and_then(BuildProgress::decode))
    }

    /// Returns payloads that free the subtrees detached by bulk removals. Each payload frees a bounded amount for one key.
    async fn prune_payloads(&self, range: u16) -> Result<Vec<Bytes>> {
        let (first, end) = pruning_marker_bounds(range);
        let (mut markers, mut payloads) = (self.scan(Range::between(&first, &end))?, Vec::new());
        while payloads.len() < MAX_PRUNED_KEYS
            && let Some(marker) = markers.next_live_key().await?
        {
            if let [database, key @ ..] = &marker[first.len()..]
                && self.key_locks().owner_of(key).is_none()
            {
                payloads.push(prune_payload(self.limits(), *database, key));
            }
        }
        Ok(payloads)
    }

    async fn chunks_from(&self, first: ChunkKey, limit: usize) -> Result<Sweep> {
        let mut records = self.scan(first.rest_of_value())?;
        let mut chunks = Vec::new();
        while chunks.len() <= limit
            && let Some((key, is_alive)) = records.next_key().await?
        {
            let key = ChunkKey::parse(key).filter(|_| is_alive);
            chunks.extend(key.map(|key| key.chunk));
        }
        let next_chunk = (chunks.len() > limit).then(|| chunks.pop()).flatten();
        Ok(Sweep {
            database: first.namespace.database,
            collection: first.collection,
            chunks,
            next_chunk,
        })
    }
}
