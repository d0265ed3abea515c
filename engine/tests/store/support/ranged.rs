//! A store of ranges, as a node has it, with plain keys and values in place of Redis's commands.
//!
//! It is opened, appended to and replayed as a lone node's is. Three ranges instead of 256 keep it small enough for
//! the suites that open a store once for each bit or each operation.

use std::cell::RefCell;
use std::rc::Rc;

use bytes::{Buf, BufMut, Bytes};
use futures_lite::future;
use trilith::db::{Content, Entry, Meta};
use trilith::halt::Halt;
use trilith::ranges::{
    Action, Applicable, Changes, Counts, LocalEntry, Machine, OpeningRanges, RangeDb, Ranges,
    Records, Replacement, Submission,
};
use trilith::sim::TestRuntime;
use trilith::{Db, Error, ErrorKind, FaultyStorage, Options, Result, Runtime};

/// Where each range begins, and a key after all others. The keys of the suites lie on both sides of a border.
pub const BORDERS: [&[u8]; 4] = [b"", b"k/10", b"key/08", &[0xff; 64]];

/// Interprets an entry as one [`Action`].
pub struct Plain;

impl Machine for Plain {
    type Reply = ();
    type Requests = ();
    type Summary = ();

    fn apply(
        &self,
        next: Applicable<'_>,
        _: Option<&()>,
        _: &impl Records,
        changes: &mut Changes,
    ) -> Result<((), ()), Halt> {
        let mut rest = next.entry.payload().clone();
        let (tag, deadline_ms, key_len) = (rest.get_u8(), rest.get_u64(), rest.get_u8());
        let key = rest.split_to(key_len.into());
        let meta = Meta {
            deadline_ms,
            ..Meta::default()
        };
        let action = match tag {
            0 => Action::Put(rest, meta),
            1 => Action::Delete,
            _ => Action::DeleteUpto(rest),
        };
        changes.push(&key, action);
        Ok(((), ()))
    }

    fn answer((): &mut (), _: Option<()>, _: Option<&impl Records>) -> bool {
        false
    }

    fn is_key(_: &[u8]) -> bool {
        true
    }

    fn applied(&self, (): (), _: Counts) {}

    fn is_watched(&self) -> bool {
        false
    }

    fn watched(&self, _: &[u8]) {}

    fn replaced(&self, _: u32) {}

    fn commits_alone(&self, _: u32, _: u64, _: u128, _: &[u8]) -> bool {
        true
    }

    fn range_of(key: &[u8]) -> u32 {
        BORDERS[1..3].partition_point(|border| *border <= key) as u32
    }

    fn recount(&self, _: Counts) {}
}

fn encode(key: &[u8], action: &Action) -> Bytes {
    let (tag, deadline_ms, rest) = match action {
        Action::Put(value, meta) => (0, meta.deadline_ms, &value[..]),
        Action::Delete => (1, 0, &[][..]),
        Action::DeleteUpto(end) => (2, 0, &end[..]),
    };
    let mut payload = vec![tag];
    payload.put_u64(deadline_ms);
    payload.put_u8(key.len().try_into().unwrap());
    [&payload, key, rest].concat().into()
}

/// The entries of an action: a range delete has one for each range that it overlaps.
fn split(key: &[u8], action: &Action) -> Vec<(u32, Bytes)> {
    let Action::DeleteUpto(end) = action else {
        return vec![(Plain::range_of(key), encode(key, action))];
    };
    let parts = BORDERS.windows(2).zip(0..).filter_map(|(span, range)| {
        let (start, end) = (key.max(span[0]), span[1].min(end));
        let action = Action::DeleteUpto(Bytes::copy_from_slice(end));
        (start < end).then(|| (range, encode(start, &action)))
    });
    parts.collect()
}

pub fn put(value: &[u8], deadline_ms: u64) -> Action {
    let meta = Meta {
        deadline_ms,
        ..Meta::default()
    };
    Action::Put(Bytes::copy_from_slice(value), meta)
}

#[derive(Clone)]
pub struct RangedStore {
    pub db: Db<FaultyStorage, TestRuntime, Ranges<Plain>>,
    ranges: RangeDb<FaultyStorage, TestRuntime, Plain>,
    /// The last index in each range's log.
    last: Rc<RefCell<Vec<u64>>>,
}

impl RangedStore {
    pub async fn open(
        storage: FaultyStorage,
        runtime: TestRuntime,
        options: Options,
    ) -> Result<Self> {
        let opening = OpeningRanges::begin(storage, runtime, Plain, options).await?;
        let ranges = opening.ranges();
        let db = opening.finish().await?;
        if ranges.stored().is_empty() {
            ranges
                .found_ranges((0..3).map(empty_range).collect())
                .await?;
        }
        let last = ranges.stored().into_iter().map(|range| {
            assert!(range.entries.is_empty(), "not applied: {range:?}");
            range.applied.index
        });
        let last = Rc::new(RefCell::new(last.collect()));
        Ok(Self { db, ranges, last })
    }

    /// Logs the actions as one atomic batch, and waits until they are applied.
    pub async fn write(&self, actions: &[(Vec<u8>, Action)]) -> Result<()> {
        if let Some(error) = self.ranges.write_error() {
            return Err(Error::new(
                ErrorKind::ReadOnly,
                "writing",
                error.to_string(),
            ));
        }
        let parts = actions.iter().flat_map(|(key, action)| split(key, action));
        let parts: Vec<_> = parts.collect();
        let Some(last_part) = parts.len().checked_sub(1) else {
            return Ok(());
        };
        let time_ms = self.db.runtime().wall_ms();
        let entries = parts
            .into_iter()
            .enumerate()
            .map(|(number, (range, payload))| {
                let last = &mut self.last.borrow_mut()[range as usize];
                *last += 1;
                let entry = Entry {
                    term: 1,
                    index: *last,
                    time_ms,
                    seed: 0,
                    content: Content::Command(payload),
                };
                LocalEntry {
                    range,
                    entry,
                    continues: number < last_part,
                }
            });
        let ticket = self.ranges.append_local(entries, &Submission::default())?;
        // As in a node, the writer is told that the outcome is unknown, and a task goes on waiting.
        let interrupted = async {
            self.ranges.await_interruption(ticket).await;
            let ranges = self.ranges.clone();
            let finish = async move { drop(ranges.finish(ticket).await) };
            self.db.runtime().spawn(trilith::Work::Ring, finish);
            Err(Error::new(
                ErrorKind::Unknown,
                "writing",
                "the log is interrupted",
            ))
        };
        future::or(self.ranges.finish(ticket), interrupted).await
    }
}

fn empty_range(range: u32) -> Replacement {
    Replacement {
        range,
        node: 1,
        incarnation: 1,
        destroyed: false,
        hard_state: Default::default(),
        configured: Default::default(),
        applied: Default::default(),
        counts: Counts::default(),
    }
}
