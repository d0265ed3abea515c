//! Scans the keys of a database, for the commands that list them. A scan lets other tasks run, however many dead keys it
//! passes, and loads no value of a string.

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use bytes::Bytes;
use trilith_store::db::{Pin, Range, Scan};
use trilith_store::ranges::{RangeDb, Records};
use trilith_store::task::yield_now;
use trilith_store::{Result, Runtime, Storage};

use super::keyspace::PREFIX_BYTES;
use super::{Commands, Value, is_alive};
use crate::collection::{Home, Type, first_field_deadline};

/// The scans and lookups of one snapshot together examine so many records before other tasks run.
const RECORDS_PER_TURN: u32 = 2048;

/// The keys of a node at one moment.
pub struct KeySnapshot<'a, S: Storage, R: Runtime> {
    ranges: &'a RangeDb<S, R, Commands>,
    pin: Pin<S, R>,
    examined: AtomicU32,
}

/// A scan of some keys of one database in one range.
pub struct KeyScan<'a, S: Storage, R: Runtime> {
    snapshot: &'a KeySnapshot<'a, S, R>,
    records: Scan<S, R>,
    home: Home,
    now_ms: u64,
}

impl<'a, S: Storage, R: Runtime> KeySnapshot<'a, S, R> {
    /// Pins the present state.
    pub fn new(ranges: &'a RangeDb<S, R, Commands>) -> Self {
        Self {
            ranges,
            pin: ranges.pin(),
            examined: AtomicU32::new(0),
        }
    }

    /// Counts a record, and returns whether to yield. Each scan yields by itself, but merged ones all do so at about the same key.
    fn is_turn_over(&self) -> bool {
        self.examined.fetch_add(1, Relaxed) % RECORDS_PER_TURN == RECORDS_PER_TURN - 1
    }

    /// Begins a scan of these internal keys, which lie in `home`, at a time.
    pub fn scan(&self, (home, now_ms): (Home, u64), range: Range) -> Result<KeyScan<'_, S, R>> {
        Ok(KeyScan {
            snapshot: self,
            records: self.pin.scan(range)?,
            home,
            now_ms,
        })
    }

    /// Whether the key with this internal key exists at a time.
    pub async fn contains(&self, (home, now_ms): (Home, u64), place: &[u8]) -> Result<bool> {
        if self.is_turn_over() {
            yield_now(self.ranges.context().runtime()).await;
        }
        let mut lookups = self.ranges.lookups(self.pin.seq());
        let exists = lookups.run(|records| {
            let found = records.meta(place)?;
            let Some(meta) = found.filter(|meta| is_alive(meta.deadline_ms, now_ms)) else {
                return Ok(false);
            };
            if Type::has_field_deadlines(meta.value_type)
                && let Some((bytes, meta)) = records.get(place)?
            {
                let last = Value::stored(bytes, meta)?.last_field_deadline(home, records)?;
                return Ok(last.is_none_or(|(last_ms, _)| last_ms > now_ms));
            }
            Ok(true)
        });
        exists.await
    }
}

impl<S: Storage, R: Runtime> KeyScan<'_, S, R> {
    /// The next key, with its type unless it is deleted or has expired.
    pub async fn next(&mut self) -> Result<Option<(&[u8], Option<Type>)>> {
        if self.snapshot.is_turn_over() {
            yield_now(self.snapshot.ranges.context().runtime()).await;
        }
        let Some((_, exists)) = self.records.next_key().await? else {
            return Ok(None);
        };
        let mut of = None;
        if exists && is_alive(self.records.deadline_ms(), self.now_ms) {
            of = Some(Type::of(self.records.value_type())?.0);
        }
        if of.is_some() && self.may_have_expired_fields()? {
            let (snapshot, place) = (self.snapshot, self.records.current().0);
            let has_fields = Box::pin(snapshot.contains((self.home, self.now_ms), place)).await?;
            of = of.filter(|_| has_fields);
        }
        Ok(Some((&self.records.current().0[PREFIX_BYTES..], of)))
    }

    /// The next key that exists.
    pub async fn next_alive(&mut self) -> Result<Option<Bytes>> {
        while let Some((key, of)) = self.next().await? {
            if of.is_some() {
                return Ok(Some(Bytes::copy_from_slice(key)));
            }
        }
        Ok(None)
    }

    fn may_have_expired_fields(&self) -> Result<bool> {
        let stored = self.records.value_type();
        let is_large = Type::of(stored)?.1;
        let has_expired = |record| first_field_deadline(record, is_large) <= self.now_ms;
        Ok(
            Type::has_field_deadlines(stored)
                && self.records.inline_value().is_none_or(has_expired),
        )
    }
}
