//! Hash field expiry, and the index that the leader scans for expired fields. Each hash is indexed once, at its earliest
//! deadline.
//!
//! From semantics 5 on, a hash expires with its last field. It is then hidden and replaced like any expired key.

use bytes::Bytes;
use trilith_store::abort::Abort;
use trilith_store::db;
use trilith_store::ranges::WriteOp;

use super::{OpenCollection, State, Stop, Value, is_alive};
use crate::collection::{Chunks, Collection, Context, ElementExpiry, Hash, Namespace, Type};
use crate::command::SEMANTICS_0_3;
use crate::command::keyspace::events::{DELETED, EventKind};
use crate::command::keyspace::{field_deadline_key, internal_key};

/// The cost of removing a field, in addition to its name. A removal rewrites two buckets and part of a leaf.
const FIELD_COST_BYTES: u64 = 2048;

/// A read causes the removal of at most this many fields. More would delay writes, so they are left to the sweep.
const MAX_FIELDS_REMOVED_BY_READ: u64 = 32;

const HEXPIRED: EventKind = ('h', "hexpired");

impl Value {
    /// For a hash whose fields all have deadlines, returns the latest deadline and the number of fields.
    pub(in crate::command) fn last_field_deadline(
        &self,
        namespace: Namespace,
        chunks: &dyn Chunks,
    ) -> Result<Option<(u64, u64)>, Abort> {
        if self.field_deadline_ms() == 0 {
            return Ok(None);
        }
        let context = Context {
            namespace,
            ..Context::default()
        };
        let hash = Hash::open(context, self.clone().into_stored())?;
        let last_ms = hash.last_deadline_ms(chunks)?;
        Ok(last_ms.map(|last_ms| (last_ms, hash.len())))
    }
}

impl State<'_> {
    /// The effective deadline of a key with this metadata: its own, or that of its last field; 0 for never.
    #[inline]
    pub(super) fn deadline_of(
        &mut self,
        namespace: Namespace,
        key: &[u8],
        meta: Option<db::Meta>,
    ) -> Result<Option<u64>, Abort> {
        match meta {
            Some(meta) if Type::has_field_deadlines(meta.value_type) => self
                .deadline_of_hash(namespace, key, meta.deadline_ms)
                .map(Some),
            _ => Ok(meta.map(|meta| meta.deadline_ms)),
        }
    }

    #[cold]
    fn deadline_of_hash(
        &mut self,
        namespace: Namespace,
        key: &[u8],
        deadline_ms: u64,
    ) -> Result<u64, Abort> {
        if self.scope.params.semantics < SEMANTICS_0_3 {
            return Ok(deadline_ms);
        }
        let Some((bytes, meta)) = self.transient_record(&internal_key(namespace, key))? else {
            return Ok(deadline_ms);
        };
        let value = Value::from_stored(bytes, meta)?;
        if is_alive(value.field_deadline_ms(), self.scope.now_ms) {
            // The last deadline is no earlier than the first, which needs no lookup.
            self.track_expiry(key, false, Some(value.field_deadline_ms()));
            return Ok(deadline_ms);
        }
        Ok(match value.last_field_deadline(namespace, self)? {
            Some((last_ms, _)) if deadline_ms == 0 || last_ms < deadline_ms => last_ms,
            _ => deadline_ms,
        })
    }

    /// The number of fields if `value` is a hash that has expired because they all have; otherwise 0.
    pub(super) fn expired_hash_len(
        &self,
        namespace: Namespace,
        value: &Value,
    ) -> Result<u64, Abort> {
        let now_ms = self.scope.now_ms;
        if is_alive(value.field_deadline_ms(), now_ms)
            || !is_alive(value.deadline_ms, now_ms)
            || self.scope.params.semantics < SEMANTICS_0_3
        {
            return Ok(0);
        }
        let last = value.last_field_deadline(namespace, self)?;
        Ok(last.map_or(0, |(last_ms, len)| if last_ms <= now_ms { len } else { 0 }))
    }

    /// Reports the removal of a hash whose fields have all expired, as the sweep would have.
    #[cold]
    pub(super) fn report_expired_hash(&mut self, namespace: Namespace, key: &[u8], fields: u64) {
        self.notify_at(namespace, key, HEXPIRED, None);
        self.notify_at(namespace, key, DELETED, None);
        self.summary.expired_fields += fields;
    }

    /// Opens a hash for a write that reads `fields`. Any of them that have expired are removed and reported first.
    #[inline]
    pub(in crate::command) fn open_expiring<'k, 'f>(
        &mut self,
        key: &'k Bytes,
        fields: impl Iterator<Item = &'f Bytes> + Clone,
    ) -> Result<OpenCollection<'k, Hash>, Stop> {
        let (mut hash, expiring) = self.open_untracked::<Hash>(key)?;
        self.track_expiry(key, expiring.has_expired(), expiring.next_ms);
        if !expiring.has_expired() || self.scope.params.semantics < SEMANTICS_0_3 {
            return Ok(hash);
        }
        if !hash.exists() {
            self.remove(self.namespace(key), key)?;
            return Ok(hash);
        }
        match hash.remove_if_expired(self, fields)? {
            0 => Ok(hash),
            removed => {
                self.summary.expired_fields += removed;
                self.save_as(hash, &[HEXPIRED])?;
                self.open(key)
            }
        }
    }

    /// Counts fields that a command has removed by giving them a deadline in the past.
    pub(in crate::command) fn count_expired_fields(&mut self, fields: u64) {
        self.summary.expired_fields += fields;
    }

    /// Opens a hash to read only `fields`, so that the expiry of other fields does not make the read wait for the log.
    #[inline]
    pub(in crate::command) fn open_fields(
        &mut self,
        key: &Bytes,
        fields: &[Bytes],
    ) -> Result<Hash, Stop> {
        let (hash, expiring) = self.open_untracked::<Hash>(key)?;
        let (exists, hash) = (hash.exists(), hash.into_inner());
        hash.prefetch(self, fields)?;
        for field in fields {
            let deadline_ms = hash.stored_deadline(self, field)?;
            let is_alive = is_alive(deadline_ms, self.scope.now_ms);
            self.track_expiry(key, !is_alive, is_alive.then_some(deadline_ms));
            if !is_alive {
                self.mark_expired_field(expiring);
            }
        }
        if !exists && expiring.has_expired() {
            self.mark_expired_field(expiring);
        }
        Ok(hash)
    }

    #[cold]
    fn mark_expired_field(&mut self, expiring: ElementExpiry) {
        if expiring.expired_len <= MAX_FIELDS_REMOVED_BY_READ {
            self.reads.expired_field_ms = Some(expiring.first_ms);
        }
    }

    /// Opens a hash to overwrite `fields`. As in Redis, an expired field is reported only if it may have been read first.
    #[inline]
    pub(in crate::command) fn open_overwriting<'k, 'f>(
        &mut self,
        key: &'k Bytes,
        fields: impl Iterator<Item = &'f Bytes> + Clone,
    ) -> Result<OpenCollection<'k, Hash>, Stop> {
        match self.reads.expired_field_ms {
            Some(_) => self.open_expiring(key, fields),
            None => self.open(key),
        }
    }

    /// Moves a hash's entry in the field deadline index. A deadline of 0 has no entry.
    #[cold]
    pub(super) fn move_field_deadline(
        &mut self,
        namespace: Namespace,
        key: &[u8],
        old_ms: u64,
        new_ms: u64,
    ) -> Result<(), Abort> {
        let Namespace { range, database } = namespace;
        if old_ms != 0 {
            let index_key = field_deadline_key(namespace, key, old_ms);
            self.changes.write(&index_key, WriteOp::Delete);
        } else if !self.range_meta(range)?.has_field_deadlines(database) {
            self.update_range_meta(range, |range_meta| {
                range_meta.field_deadlines |= 1 << database
            })?;
            self.ends_blind_writes = true;
        }
        if new_ms != 0 {
            self.put_plain(&field_deadline_key(namespace, key, new_ms), Bytes::new());
            self.summary.record_due(new_ms);
        }
        Ok(())
    }

    /// Removes expired fields from the hashes of these index entries, in order, up to the byte budget of one increment. A
    /// hash with more expired fields stays in the index.
    pub(in crate::command) fn expire_fields(&mut self, due: &[(u64, &[u8])]) -> Result<(), Stop> {
        self.prefetch_keys(due.iter().map(|&(_, key)| key))?;
        let mut budget = self.scope.params.limits.increment_bytes();
        for &(indexed_ms, key) in due {
            let namespace = self.namespace(key);
            let record = self.record(&internal_key(namespace, key))?;
            let value = record
                .map(|(bytes, meta)| Value::from_stored(bytes, meta))
                .transpose()?;
            match value.filter(|value| value.field_deadline_ms() == indexed_ms) {
                None => self.move_field_deadline(namespace, key, indexed_ms, 0)?,
                Some(value) if !is_alive(value.deadline_ms, self.scope.now_ms) => {
                    _ = self.remove(namespace, key)?
                }
                Some(_) if budget == 0 => break,
                Some(_) => {
                    let name = Bytes::copy_from_slice(key);
                    let mut hash = self.open::<Hash>(&name)?;
                    for field in hash.remove_expired(self, budget.div_ceil(FIELD_COST_BYTES))? {
                        budget = budget.saturating_sub(FIELD_COST_BYTES + field.len() as u64);
                        self.summary.expired_fields += 1;
                    }
                    self.save_as(hash, &[HEXPIRED])?;
                }
            }
        }
        Ok(())
    }
}
