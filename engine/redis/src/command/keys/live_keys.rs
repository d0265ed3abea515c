//! Key scans for the commands that list a database's keys. A scan yields regularly, even while it skips deleted or expired
//! keys, and does not load string values.

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use bytes::Bytes;
use trilith_store::db::{Pin, Range, Scan};
use trilith_store::ranges::{RangeDb, Records};
use trilith_store::task::yield_now;
use trilith_store::{Result, Runtime, Storage};

use crate::collection::{Namespace, Type, first_field_deadline};
use crate::command::keyspace::PREFIX_BYTES;
use crate::command::{CommandMachine, Value, is_alive};

/// The number of records that all scans and lookups of one snapshot examine between yields.
const RECORDS_PER_YIELD: u32 = 2048;

/// A point-in-time view of a node's keys.
pub struct KeySnapshot<'a, S: Storage, R: Runtime> {
    ranges: &'a RangeDb<S, R, CommandMachine>,
    pin: Pin<S, R>,
    examined_count: AtomicU32,
}

/// A scan of some keys of one database in one range.
pub struct KeyScan<'a, S: Storage, R: Runtime> {
    snapshot: &'a KeySnapshot<'a, S, R>,
    records: Scan<S, R>,
    namespace: Namespace,
    now_ms: u64,
}

impl<'a, S: Storage, R: Runtime> KeySnapshot<'a, S, R> {
    /// Pins the current state.
    pub fn new(ranges: &'a RangeDb<S, R, CommandMachine>) -> Self {
        Self {
            ranges,
            pin: ranges.pin(),
            examined_count: AtomicU32::new(0),
        }
    }

    /// Counts a record, and returns whether to yield. Each scan's own yields are not enough: merged scans all yield at
    /// about the same key, with long stretches in between.
    fn should_yield(&self) -> bool {
        self.examined_count.fetch_add(1, Relaxed) % RECORDS_PER_YIELD == RECORDS_PER_YIELD - 1
    }

    /// Starts a scan of `range`, which must be within `namespace`, as of `now_ms`.
    pub fn scan(
        &self,
        (namespace, now_ms): (Namespace, u64),
        range: Range,
    ) -> Result<KeyScan<'_, S, R>> {
        Ok(KeyScan {
            snapshot: self,
            records: self.pin.scan(range)?,
            namespace,
            now_ms,
        })
    }

    /// Whether the key with the internal key `record_key` exists at `now_ms`.
    pub async fn contains(
        &self,
        (namespace, now_ms): (Namespace, u64),
        record_key: &[u8],
    ) -> Result<bool> {
        if self.should_yield() {
            yield_now(self.ranges.context().runtime()).await;
        }
        let mut lookups = self.ranges.reader(self.pin.seq());
        let exists = lookups.run(|records| {
            let found = records.meta(record_key)?;
            let Some(meta) = found.filter(|meta| is_alive(meta.deadline_ms, now_ms)) else {
                return Ok(false);
            };
            if Type::has_field_deadlines(meta.value_type)
                && let Some((bytes, meta)) = records.get(record_key)?
            {
                let value = Value::from_stored(bytes, meta)?;
                let last = value.last_field_deadline(namespace, records)?;
                return Ok(last.is_none_or(|(last_ms, _)| last_ms > now_ms));
            }
            Ok(true)
        });
        exists.await
    }
}

impl<S: Storage, R: Runtime> KeyScan<'_, S, R> {
    /// Returns the next key and its type. The type is `None` if the key is deleted or has expired.
    pub async fn next(&mut self) -> Result<Option<(&[u8], Option<Type>)>> {
        if self.snapshot.should_yield() {
            yield_now(self.snapshot.ranges.context().runtime()).await;
        }
        let Some((_, exists)) = self.records.next_key().await? else {
            return Ok(None);
        };
        let mut kind = None;
        if exists && is_alive(self.records.deadline_ms(), self.now_ms) {
            kind = Some(Type::decode(self.records.value_type())?.0);
        }
        if kind.is_some() && self.may_have_expired_fields()? {
            let (snapshot, record_key) = (self.snapshot, self.records.current().0);
            if !Box::pin(snapshot.contains((self.namespace, self.now_ms), record_key)).await? {
                kind = None;
            }
        }
        Ok(Some((&self.records.current().0[PREFIX_BYTES..], kind)))
    }

    /// Returns the next key that is neither deleted nor expired.
    pub async fn next_live(&mut self) -> Result<Option<Bytes>> {
        while let Some((key, kind)) = self.next().await? {
            if kind.is_some() {
                return Ok(Some(Bytes::copy_from_slice(key)));
            }
        }
        Ok(None)
    }

    fn may_have_expired_fields(&self) -> Result<bool> {
        let stored = self.records.value_type();
        let is_large = Type::decode(stored)?.1;
        let has_expired = |record| first_field_deadline(record, is_large) <= self.now_ms;
        let has_deadlines = Type::has_field_deadlines(stored);
        Ok(has_deadlines && self.records.inline_value().is_none_or(has_expired))
    }
}
