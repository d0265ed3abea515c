//! Decodes a stream's RDB value incrementally, and rejects inconsistent values.
//!
//! | version | type | adds |
//! |---|---|---|
//! | 1 | 15 | |
//! | 2 | 19 | the first and the highest deleted ID, the counts of added and read entries |
//! | 3 | 21 | when a consumer was last active |
//! | 4 | 26 | records of idempotent producers, which are dropped |
//! | 5 | 27 | pending entries without an owner, which go to a consumer with an empty name |

use std::collections::BTreeSet;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_128_with_seed;

use super::super::piece::{PIECE_BYTES, PieceSize};
use super::super::scan::{ParseError, Scanner};
use super::entries::Block;
use super::pending::UnownedEntries;
use super::{ConsumerTimes, Counters, Delivery, DummyEntries, Entry, Id, Piece, Position};

const MAX_PENDING_PER_PIECE: u64 = 1000;

/// The decoder's state: the kind of item to read next, and how many of that kind remain.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    #[default]
    Start,
    Listpacks(u64),
    Group,
    Pending(u64),
    Consumer,
    Owned(u64),
    Unowned(u64),
    Producers(u64),
    Messages {
        left: u64,
        producers: u64,
    },
    Done,
}

type Transition = Result<(State, Option<Piece>), ParseError>;

/// Incremental decoder of one stream.
#[derive(Debug, Default)]
pub(crate) struct Decoder {
    version: u8,
    size: PieceSize,
    dummies: Option<DummyEntries>,
    state: State,
    /// The current listpack.
    block: Option<Block>,
    /// The entries for the next piece, and their size in memory with shared field names expanded.
    entries: Vec<Entry>,
    entry_bytes: usize,
    /// The number of entries read so far, and their lowest and highest IDs.
    len: u64,
    first_id: Id,
    max_id: Id,
    counters: Counters,
    groups_left: u64,
    /// Hashes of the group names, which may be long, to detect duplicates.
    group_name_hashes: BTreeSet<u128>,
    group: Bytes,
    pending: UnownedEntries,
    consumers_left: u64,
    consumer: Bytes,
    activity: ConsumerTimes,
}

impl Decoder {
    pub(in super::super) fn new(version: u8, size: PieceSize) -> Self {
        Self {
            version,
            size,
            ..Self::default()
        }
    }

    /// Returns a new decoder for another pass over the same stream.
    pub(in super::super) fn for_new_pass(&self) -> Self {
        Self::new(self.version, self.size)
    }

    /// Adds a dummy entry for each `pending` ID whose entry has been deleted.
    pub(in super::super) fn add_dummy_entries(&mut self, pending: Vec<Id>) {
        self.dummies = (!pending.is_empty()).then(|| DummyEntries::new(pending));
    }

    pub(in super::super) fn is_done(&self) -> bool {
        self.state == State::Done && self.dummies.is_none()
    }

    /// Decodes the next item. After [`ParseError::Incomplete`], call again with the uncommitted bytes and more input.
    pub(in super::super) fn step(
        &mut self,
        scan: &mut Scanner<'_>,
    ) -> Result<Option<Piece>, ParseError> {
        if let Some(piece) = self.dummies.as_mut().and_then(DummyEntries::pop) {
            return Ok(Some(piece));
        }
        if self.state == State::Done {
            self.dummies = None;
        }
        let piece = self.read_item(scan)?;
        let Some(stand_ins) = &mut self.dummies else {
            return Ok(piece);
        };
        if let Some(piece) = piece {
            stand_ins.push(piece);
        }
        if self.state == State::Done {
            stand_ins.finish();
        }
        Ok(None)
    }

    fn read_item(&mut self, scan: &mut Scanner<'_>) -> Result<Option<Piece>, ParseError> {
        let (next, piece) = match self.state {
            State::Start => (State::Listpacks(scan.number()?), None),
            State::Listpacks(0) => self.read_counters(scan)?,
            State::Listpacks(left) => {
                let piece = self.read_entries(scan)?;
                let left = left - u64::from(self.block.is_none());
                (State::Listpacks(left), piece)
            }
            State::Group => self.read_group(scan)?,
            State::Pending(left) => (self.read_pending(scan, left)?, None),
            State::Consumer => (self.read_consumer(scan)?, None),
            State::Owned(left) => match self.read_owned(scan, left)? {
                (0, piece) => (State::Consumer, Some(piece)),
                (left, piece) => (State::Owned(left), Some(piece)),
            },
            State::Unowned(0) => (State::Group, None),
            State::Unowned(left) => {
                let (left, piece) = self.read_owned(scan, left)?;
                (State::Unowned(left), Some(piece))
            }
            State::Producers(left) => (skip_producer(scan, left)?, None),
            State::Messages { left: 0, producers } => (State::Producers(producers), None),
            State::Messages { left, producers } => {
                scan.string()?;
                read_id(scan)?;
                let left = left - 1;
                (State::Messages { left, producers }, None)
            }
            State::Done => (State::Done, None),
        };
        self.state = next;
        Ok(piece)
    }

    /// Reads entries until the piece is full or the listpack ends.
    fn read_entries(&mut self, scan: &mut Scanner<'_>) -> Result<Option<Piece>, ParseError> {
        if self.block.is_none() {
            self.block = Some(Block::open(scan)?);
        }
        while let Some(block) = &mut self.block
            && (self.entry_bytes < PIECE_BYTES || self.size == PieceSize::KeepPacked)
        {
            match block.next(scan)? {
                Some(entry) => self.add_entry(entry)?,
                None => self.block = None,
            }
        }
        self.entry_bytes = 0;
        let entries = std::mem::take(&mut self.entries);
        Ok((!entries.is_empty()).then_some(Piece::Entries(entries)))
    }

    fn add_entry(&mut self, entry: Entry) -> Result<(), ParseError> {
        if entry.id <= self.max_id {
            return Err(ParseError::Corrupt("stream IDs are out of order"));
        }
        if self.len == 0 {
            self.first_id = entry.id;
        }
        self.max_id = entry.id;
        self.len += 1;
        let size = |field: &Bytes| size_of::<Bytes>() + field.len();
        let bytes = entry.fields.iter().map(size);
        self.entry_bytes = self.entry_bytes.saturating_add(bytes.sum());
        self.entries.push(entry);
        Ok(())
    }

    fn read_counters(&mut self, scan: &mut Scanner<'_>) -> Transition {
        let (len, last_id) = (scan.number()?, read_id(scan)?);
        let (_first_id, max_deleted_id, added) = match self.version {
            1 => (Id::MIN, Id::MIN, len),
            _ => (read_id(scan)?, read_id(scan)?, scan.number()?),
        };
        self.groups_left = scan.number()?;
        if len != self.len || last_id < self.max_id || added < len {
            let reason = "stream counters do not match the entries";
            return Err(ParseError::Corrupt(reason));
        }
        let counters = Counters {
            last_id,
            max_deleted_id,
            entries_added: clamp(added),
        };
        self.counters = counters;
        let is_empty = len == 0;
        Ok((State::Group, Some(Piece::Counters { counters, is_empty })))
    }

    fn read_group(&mut self, scan: &mut Scanner<'_>) -> Transition {
        if !self.pending.is_empty() {
            return Err(ParseError::Corrupt("a pending entry has no consumer"));
        }
        if self.groups_left == 0 && self.version < 4 {
            return Ok((State::Done, None));
        }
        if self.groups_left == 0 {
            let (_duration, _capacity) = (scan.number()?, scan.number()?);
            return Ok((State::Producers(scan.number()?), None));
        }
        let (name, last_id) = (scan.string()?, read_id(scan)?);
        let entries_read = match self.version {
            1 => self
                .counters
                .entries_added_through(last_id, self.first_id, self.len),
            _ => i64::try_from(scan.number()?).ok(),
        };
        let next = State::Pending(scan.number()?);
        if !self.group_name_hashes.insert(xxh3_128_with_seed(&name, 0)) {
            return Err(ParseError::Corrupt("duplicate consumer group name"));
        }
        self.groups_left -= 1;
        self.group = name.clone();
        self.pending = UnownedEntries::default();
        let position = Position {
            last_id,
            entries_read,
        };
        Ok((next, Some(Piece::Group { name, position })))
    }

    fn read_pending(&mut self, scan: &mut Scanner<'_>, left: u64) -> Result<State, ParseError> {
        if left == 0 {
            self.consumers_left = scan.number()?;
            return Ok(State::Consumer);
        }
        let id = Id::from_bytes(scan.array()?);
        let (time_ms, count) = (read_time(scan)?, clamp(scan.number()?));
        match self.pending.insert(Delivery { id, time_ms, count }) {
            true => Ok(State::Pending(left - 1)),
            false => Err(ParseError::Corrupt("duplicate pending entry")),
        }
    }

    fn read_consumer(&mut self, scan: &mut Scanner<'_>) -> Result<State, ParseError> {
        if self.consumers_left == 0 {
            let unowned = if self.version >= 5 { scan.number()? } else { 0 };
            (self.consumer, self.activity) = (Bytes::new(), ConsumerTimes::default());
            return Ok(State::Unowned(unowned));
        }
        let (name, seen_ms) = (scan.string()?, read_time(scan)?);
        let active_ms = match self.version {
            ..3 => Some(seen_ms),
            _ => u64::try_from(i64::from_le_bytes(scan.array()?)).ok(),
        };
        let owned = scan.number()?;
        self.consumers_left -= 1;
        (self.consumer, self.activity) = (name, ConsumerTimes { seen_ms, active_ms });
        Ok(State::Owned(owned))
    }

    /// Reads up to one piece of the current consumer's pending IDs. Returns the number that remain, and the piece.
    fn read_owned(
        &mut self,
        scan: &mut Scanner<'_>,
        left: u64,
    ) -> Result<(u64, Piece), ParseError> {
        // Each pending entry is stored with the name of its owner.
        let max_by_size = match self.size {
            PieceSize::Bounded => PIECE_BYTES.div_ceil(self.consumer.len().max(1)) as u64,
            PieceSize::KeepPacked => u64::MAX,
        };
        let count = left.min(max_by_size).min(MAX_PENDING_PER_PIECE);
        let ids = (0..count).map(|_| scan.array().map(Id::from_bytes));
        let ids = ids.collect::<Result<Vec<_>, _>>()?;
        let pending: Option<Vec<_>> = ids.iter().map(|&id| self.pending.remove(id)).collect();
        let not_pending = ParseError::Corrupt("a consumer owns an entry that is not pending");
        let piece = Piece::Consumer {
            group: self.group.clone(),
            name: self.consumer.clone(),
            activity: self.activity,
            pending: pending.ok_or(not_pending)?,
        };
        Ok((left - count, piece))
    }
}

fn skip_producer(scan: &mut Scanner<'_>, left: u64) -> Result<State, ParseError> {
    if left == 0 {
        let (_messages, _duplicates) = (scan.number()?, scan.number()?);
        return Ok(State::Done);
    }
    scan.string()?;
    Ok(State::Messages {
        left: scan.number()?,
        producers: left - 1,
    })
}

fn read_id(scan: &mut Scanner<'_>) -> Result<Id, ParseError> {
    Ok(Id::new(scan.number()?, scan.number()?))
}

fn read_time(scan: &mut Scanner<'_>) -> Result<u64, ParseError> {
    Ok(i64::from_le_bytes(scan.array()?).max(0) as u64)
}

/// Clamps a count to the range that commands can express.
fn clamp(count: u64) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}
