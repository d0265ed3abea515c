//! A multi-range store like a node's, with plain keys and values instead of Redis commands.
//!
//! Opening, appending and replay work as on a single node. It has three ranges instead of 256, which keeps it small enough
//! for the suites that open a store once per bit or per operation.

use std::cell::RefCell;
use std::rc::Rc;

use bytes::{Buf, BufMut, Bytes};
use futures_lite::future;
use trilith::{Db, Error, ErrorKind, FaultyStorage, Options, Result, Runtime};
use trilith_store::abort::Abort;
use trilith_store::db::{Content, Entry, Meta};
use trilith_store::ranges::{
    ApplyInput, Changes, Counts, LocalEntry, Machine, OpeningRanges, RangeDb, Ranges, Records,
    Replacement, Submission, WriteOp,
};
use trilith_store::sim::TestRuntime;

/// The start key of each range, followed by an upper bound. The test suites use keys on both sides of a boundary.
pub const BOUNDARIES: [&[u8]; 4] = [b"", b"k/10", b"key/08", &[0xff; 64]];

/// Interprets an entry as one [`WriteOp`].
pub struct PlainMachine;

impl Machine for PlainMachine {
    type Reply = ();
    type Requests = ();
    type Summary = ();

    fn apply(
        &self,
        next: ApplyInput<'_>,
        _: Option<&()>,
        _: &impl Records,
        changes: &mut Changes,
    ) -> Result<((), ()), Abort> {
        let mut rest = next.entry.payload().clone();
        let (tag, deadline_ms, key_len) = (rest.get_u8(), rest.get_u64(), rest.get_u8());
        let key = rest.split_to(key_len.into());
        let action = match tag {
            0 => put(&rest, deadline_ms),
            1 => WriteOp::Delete,
            _ => WriteOp::DeleteRange(rest),
        };
        changes.push(&key, action);
        Ok(((), ()))
    }

    fn deliver_reply((): &mut (), _: Option<()>, _: Option<&impl Records>) -> bool {
        false
    }

    fn is_key(_: &[u8]) -> bool {
        true
    }

    fn on_applied(&self, (): (), _: Counts) {}

    fn has_listeners(&self) -> bool {
        false
    }

    fn notify_listeners(&self, _: &[u8]) {}

    fn on_replaced(&self, _: u32) {}

    fn is_sole_voter(&self, _: u32, _: u64, _: u128, _: &[u8]) -> bool {
        true
    }

    fn range_of(key: &[u8]) -> u32 {
        BOUNDARIES[1..3].partition_point(|boundary| *boundary <= key) as u32
    }

    fn adjust_counts(&self, _: Counts) {}
}

fn encode(key: &[u8], action: &WriteOp) -> Bytes {
    let (tag, deadline_ms, rest) = match action {
        WriteOp::Put(value, meta) => (0, meta.deadline_ms, &value[..]),
        WriteOp::Delete => (1, 0, &[][..]),
        WriteOp::DeleteRange(end) => (2, 0, &end[..]),
    };
    let mut payload = vec![tag];
    payload.put_u64(deadline_ms);
    payload.put_u8(key.len().try_into().unwrap());
    [&payload, key, rest].concat().into()
}

/// Splits an action into entry payloads, with their ranges. A range delete gets one for each range that it overlaps.
fn split(key: &[u8], action: &WriteOp) -> Vec<(u32, Bytes)> {
    let WriteOp::DeleteRange(end) = action else {
        return vec![(PlainMachine::range_of(key), encode(key, action))];
    };
    let parts = BOUNDARIES.windows(2).zip(0..).filter_map(|(span, range)| {
        let (start, end) = (key.max(span[0]), span[1].min(end));
        let action = WriteOp::DeleteRange(Bytes::copy_from_slice(end));
        (start < end).then(|| (range, encode(start, &action)))
    });
    parts.collect()
}

pub fn put(value: &[u8], deadline_ms: u64) -> WriteOp {
    let meta = Meta {
        deadline_ms,
        ..Meta::default()
    };
    WriteOp::Put(Bytes::copy_from_slice(value), meta)
}

#[derive(Clone)]
pub struct RangedStore {
    pub db: Db<FaultyStorage, TestRuntime, Ranges<PlainMachine>>,
    ranges: RangeDb<FaultyStorage, TestRuntime, PlainMachine>,
    /// The last index in each range's log.
    last_indexes: Rc<RefCell<Vec<u64>>>,
}

impl RangedStore {
    pub async fn open(
        storage: FaultyStorage,
        runtime: TestRuntime,
        options: Options,
    ) -> Result<Self> {
        let opening = OpeningRanges::begin(storage, runtime, PlainMachine, options).await?;
        let ranges = opening.ranges();
        let db = opening.finish().await?;
        if ranges.stored_ranges().is_empty() {
            let empty = (0..3).map(empty_range).collect();
            ranges.create_ranges(empty).await?;
        }
        let last_indexes = ranges.stored_ranges().into_iter().map(|range| {
            assert!(range.entries.is_empty(), "not applied: {range:?}");
            range.applied.index
        });
        let last_indexes = Rc::new(RefCell::new(last_indexes.collect()));
        Ok(Self {
            db,
            ranges,
            last_indexes,
        })
    }

    /// Logs the actions as one atomic batch, and waits until they are applied.
    pub async fn write(&self, actions: &[(Vec<u8>, WriteOp)]) -> Result<()> {
        if let Some(error) = self.ranges.write_error() {
            let detail = error.to_string();
            return Err(Error::new(ErrorKind::ReadOnly, "writing", detail));
        }
        let parts = actions.iter().flat_map(|(key, action)| split(key, action));
        let parts: Vec<_> = parts.collect();
        let Some(last_part) = parts.len().checked_sub(1) else {
            return Ok(());
        };
        let time_ms = self.db.runtime().wall_ms();
        let entries = (0..).zip(parts).map(|(number, (range, payload))| {
            let last_index = &mut self.last_indexes.borrow_mut()[range as usize];
            *last_index += 1;
            let entry = Entry {
                term: 1,
                index: *last_index,
                time_ms,
                seed: 0,
                content: Content::Command(payload),
            };
            LocalEntry {
                range,
                entry,
                atomic_with_next: number < last_part,
            }
        });
        let append_end = self.ranges.append_local(entries, &Submission::default())?;
        // As on a node, the caller gets an unknown outcome while a background task keeps waiting for the write.
        let interrupted = async {
            self.ranges.await_interruption(append_end).await;
            let ranges = self.ranges.clone();
            let finish = async move { drop(ranges.await_applied(append_end).await) };
            self.db.runtime().spawn(trilith::Work::Ring, finish);
            let detail = "the log is interrupted";
            Err(Error::new(ErrorKind::Unknown, "writing", detail))
        };
        future::or(self.ranges.await_applied(append_end), interrupted).await
    }
}

fn empty_range(range: u32) -> Replacement {
    Replacement {
        range,
        node: 1,
        incarnation: 1,
        destroyed: false,
        hard_state: Default::default(),
        config: Default::default(),
        applied: Default::default(),
        counts: Counts::default(),
    }
}
