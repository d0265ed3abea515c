//! Finds what is due to be removed from a range: expired keys and fields, and nodes that no value uses any more. The
//! range's leader proposes the removal, so that all replicas do the same.

use bytes::Bytes;

use super::RangeStore;
use super::keys::number_of;
use crate::ring::ids::RangeId;
use trilith_redis::collection::{ChunkKey, Namespace};
use trilith_redis::command::{
    BuildStamp, DATABASES, STAMP_CHUNK, Sweep, deadline_index_bounds, expire_fields_payload,
    expire_payload, field_deadline_index_bounds, garbage_marker_bounds, prune_payload,
    pruning_marker_bounds, split_deadline, split_garbage, sweep_payload,
};
use trilith_store::db::Range;
use trilith_store::sorted::SortedMap;
use trilith_store::{Result, Runtime, Storage};

/// The most keys or nodes that one entry removes.
const AT_ONCE: usize = 512;

const HASHES_AT_ONCE: usize = 128;
const PRUNED_AT_ONCE: usize = 4;

/// How far a sweep of one range has come. Removed records remain as tombstones until they are compacted, so a sweep that
/// started each batch at the beginning would take quadratic time.
#[derive(Debug, Default)]
pub struct SweepCursor {
    from_ms: u64,
    /// By database, the internal key at which its deadlines continue.
    deadlines: SortedMap<u8, Vec<u8>>,
    /// The same for the deadlines of fields.
    fields: SortedMap<u8, Vec<u8>>,
    /// The earliest field deadline that was left for later because its key is held.
    held_ms: Option<u64>,
    /// The internal key of the last collection that was swept, which may have more nodes.
    garbage: Option<Vec<u8>>,
}

impl SweepCursor {
    /// The start of a sweep that skips the deadlines before `from_ms`.
    pub fn from_deadline(from_ms: u64) -> Self {
        Self {
            from_ms,
            ..Self::default()
        }
    }
}

/// Payloads that remove some of what is due, and when more will be.
type Due = (Vec<Bytes>, Option<u64>);

impl<S: Storage, R: Runtime> RangeStore<S, R> {
    /// The next expired keys and garbage after `cursor`, which moves past them. It is of no more use if the payloads are
    /// not applied.
    ///
    /// # Errors
    /// Those of storage.
    pub async fn due(&self, range: RangeId, cursor: &mut SweepCursor, now_ms: u64) -> Result<Due> {
        let (mut payloads, mut next_ms) = self.expired(range, cursor, now_ms, true).await?;
        let range = number_of(range)?;
        if self.census(range).await?.garbage > 0 {
            let sweeps = self.garbage(range, cursor).await?;
            payloads.extend((!sweeps.is_empty()).then(|| sweep_payload(&sweeps)));
            payloads.extend(self.pruning(range).await?);
            next_ms = Some(next_ms.map_or(now_ms, |next_ms| next_ms.min(now_ms)));
        }
        Ok((payloads, next_ms))
    }

    /// As [`Self::due`], for expired keys and fields only. Removing fields from a held key voids a build, so a sweep that
    /// can wait `spares_held` keys.
    pub(crate) async fn expired(
        &self,
        range: RangeId,
        cursor: &mut SweepCursor,
        now_ms: u64,
        spares_held: bool,
    ) -> Result<Due> {
        let range = number_of(range)?;
        let (mut payloads, mut next_ms) = (Vec::new(), Vec::new());
        let census = self.census(range).await?;
        for database in census.databases_with_deadlines() {
            let home = Namespace { range, database };
            let (expired, later_ms) = self.expired_in(home, cursor, now_ms).await?;
            payloads.extend((!expired.is_empty()).then(|| expire_payload(database, &expired)));
            next_ms.extend(later_ms);
        }
        for database in (0..DATABASES).filter(|&database| census.has_field_deadlines(database)) {
            let (due, later_ms) = self
                .hashes_due(Namespace { range, database }, cursor, now_ms, spares_held)
                .await?;
            payloads.extend(
                (!due.is_empty()).then(|| expire_fields_payload(self.limits(), database, &due)),
            );
            next_ms.extend(later_ms.into_iter().chain(cursor.held_ms));
        }
        Ok((payloads, next_ms.into_iter().min()))
    }

    /// Some hashes with expired fields, and when to look again. An entry may leave fields of any of them, so the cursor stays at
    /// the first.
    async fn hashes_due(
        &self,
        home: Namespace,
        cursor: &mut SweepCursor,
        now_ms: u64,
        spares_held: bool,
    ) -> Result<(Vec<(u64, Bytes)>, Option<u64>)> {
        let (prefix, end) = field_deadline_index_bounds(home);
        let first = || [&prefix[..], &cursor.from_ms.to_be_bytes()].concat();
        let start = cursor.fields.entry(home.database).or_insert_with(first);
        let (mut index, mut found, mut next_ms) =
            (self.scan(Range::between(start, &end))?, Vec::new(), None);
        while found.len() < HASHES_AT_ONCE
            && let Some(place) = index.next_live_key().await?
            && let Some((deadline_ms, key)) = split_deadline(place)
        {
            if deadline_ms > now_ms {
                return Ok((found, next_ms.or(Some(deadline_ms))));
            }
            if spares_held && self.holds_on_keys().owner_of(key).is_some() {
                cursor.held_ms = Some(deadline_ms.min(cursor.held_ms.unwrap_or(u64::MAX)));
                continue;
            }
            if found.is_empty() {
                place.clone_into(start);
                next_ms = Some(deadline_ms);
            }
            found.push((deadline_ms, Bytes::copy_from_slice(key)));
        }
        Ok((found, next_ms))
    }

    /// Some keys that have expired, with their deadlines, and the next deadline after them.
    async fn expired_in(
        &self,
        home: Namespace,
        cursor: &mut SweepCursor,
        now_ms: u64,
    ) -> Result<(Vec<(u64, Bytes)>, Option<u64>)> {
        let (prefix, end) = deadline_index_bounds(home);
        let first = || [&prefix[..], &cursor.from_ms.to_be_bytes()].concat();
        let start = cursor.deadlines.entry(home.database).or_insert_with(first);
        let mut found = Vec::new();
        let mut deadlines = self.scan(Range::between(start, &end))?;
        while let Some(place) = deadlines.next_live_key().await? {
            let Some((deadline_ms, key)) = split_deadline(place) else {
                continue;
            };
            if deadline_ms > now_ms || found.len() == AT_ONCE {
                return Ok((found, Some(deadline_ms)));
            }
            found.push((deadline_ms, Bytes::copy_from_slice(key)));
            place.clone_into(start);
            start.push(0);
        }
        Ok((found, None))
    }

    /// Some nodes that are garbage.
    async fn garbage(&self, range: u16, cursor: &mut SweepCursor) -> Result<Vec<Sweep>> {
        let (first, end) = garbage_marker_bounds(range);
        let start = cursor.garbage.get_or_insert_with(|| first.to_vec());
        let mut notes = self.scan(Range::between(start, &end))?;
        let (mut sweeps, mut left) = (Vec::new(), AT_ONCE);
        while left > 0
            && notes.next_live_key().await?.is_some()
            && let (place, value) = notes.current()
            && let Some(first) = split_garbage(place, value)
        {
            place.clone_into(start);
            let sweep = match self.stamp_of(first).await? {
                Some(stamp) if self.holds_on_keys().has_owner(stamp.owner) => continue,
                // Until its stamp is gone, a late step of the build could add nodes that this scan would miss.
                Some(_) => Sweep {
                    database: first.namespace.database,
                    collection: first.collection,
                    chunks: vec![STAMP_CHUNK],
                    next_chunk: Some(STAMP_CHUNK + 1),
                },
                None => self.nodes_from(first, left).await?,
            };
            // Its note and the census are written too.
            left = left.saturating_sub(sweep.chunks.len() + 2);
            sweeps.push(sweep);
        }
        Ok(sweeps)
    }

    async fn stamp_of(&self, first: ChunkKey) -> Result<Option<BuildStamp>> {
        let node = self
            .db()
            .get(
                &ChunkKey {
                    chunk: STAMP_CHUNK,
                    ..first
                }
                .internal_key(),
            )
            .await?;
        Ok(node.as_deref().and_then(BuildStamp::decode))
    }

    /// Payloads that prune some keys by one step each.
    async fn pruning(&self, range: u16) -> Result<Vec<Bytes>> {
        let (first, end) = pruning_marker_bounds(range);
        let (mut notes, mut payloads) = (self.scan(Range::between(&first, &end))?, Vec::new());
        while payloads.len() < PRUNED_AT_ONCE
            && let Some(note) = notes.next_live_key().await?
        {
            if let [database, key @ ..] = &note[first.len()..]
                && self.holds_on_keys().owner_of(key).is_none()
            {
                payloads.push(prune_payload(self.limits(), *database, key));
            }
        }
        Ok(payloads)
    }

    async fn nodes_from(&self, first: ChunkKey, most: usize) -> Result<Sweep> {
        let mut records = self.scan(first.rest_of_value())?;
        let mut nodes = Vec::new();
        while nodes.len() <= most
            && let Some((key, is_alive)) = records.next_key().await?
        {
            nodes.extend(
                ChunkKey::parse(key)
                    .filter(|_| is_alive)
                    .map(|key| key.chunk),
            );
        }
        let next_node = if nodes.len() > most {
            nodes.pop()
        } else {
            None
        };
        Ok(Sweep {
            database: first.namespace.database,
            collection: first.collection,
            chunks: nodes,
            next_chunk: next_node,
        })
    }
}
