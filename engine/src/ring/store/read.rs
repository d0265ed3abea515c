//! Reads applied state. The caller gives the time: the log's, not the clock's.

use bytes::Bytes;

use super::{Overlay, RangeStore, invalid, span_of};
use crate::command::split_deadline;
use crate::command::{Command, Commands, Reply, Type, only_reads};
use crate::command::{
    KEYS_PREFIX_BYTES, KeyRange, deadlines_of, expire_payload, internal_key, key_of_rank,
    keys_in_order, keys_of,
};
use crate::db::{Brief, Meta, Range, Scan};
use crate::ring::ids::{Index, META, RangeId};
use crate::{Result, Runtime, Storage};

/// The most expired keys that one entry removes.
const EXPIRE_AT_ONCE: usize = 512;

impl<S: Storage, R: Runtime> RangeStore<S, R> {
    /// The reply to a read-only command on the applied state, all of its keys at one moment.
    ///
    /// # Errors
    /// Those of storage; `Invalid` for a command that writes.
    pub async fn read(&self, command: &Command, now_ms: u64) -> Result<Reply> {
        if let Command::DbSize = command {
            return Ok(Reply::Int(self.dbsize() as i64));
        }
        check_reads(command)?;
        self.overlay(now_ms, 0).run(command).await
    }

    /// As [`RangeStore::read`], at the time of the range's log, of a range that has applied `at_least`; `wall_ms` is
    /// the clock's time (rule 11). `None` if it has not: the replica is being replaced.
    ///
    /// # Errors
    /// As [`RangeStore::read`]; `Invalid` if the range is not here.
    pub async fn read_in(
        &self,
        range: RangeId,
        command: &Command,
        at_least: Index,
        wall_ms: u64,
    ) -> Result<Option<Seen>> {
        check_reads(command)?;
        let core = self.db().core();
        let held = Brief::hold(core);
        // Read after the state was pinned, which may be older than this time, and not newer.
        let (applied, _) = core.ranges.applied(range)?;
        if applied.index < at_least {
            return Ok(None);
        }
        let (log_ms, later_ms) = (applied.time_ms, wall_ms.max(applied.time_ms));
        let mut overlay = Overlay::new(self.db(), held, log_ms, later_ms);
        let reply = overlay.run(command).await?;
        let elapses = overlay.elapses();
        let (hits, misses) = overlay.hits_and_misses();
        let mut later = None;
        if elapses || (matches!(command, Command::Ttl { .. }) && later_ms > log_ms) {
            // The time that a key has left shrinks even where the log stands still.
            later = Some(overlay.later().run(command).await?);
        }
        Ok(Some(Seen {
            reply,
            later,
            elapses,
            hits,
            misses,
        }))
    }

    /// Looks a key up in memory alone. True if it is there, with its value appended to `out`; false if it is not there.
    /// `None` if [`RangeStore::read_in`] has to be asked. Neither the log's time nor the clock's may be later than
    /// `now_ms`.
    ///
    /// # Errors
    /// Those of storage.
    pub fn get_now(&self, key: &[u8], now_ms: u64, out: &mut Vec<u8>) -> Result<Option<bool>> {
        let core = self.db().core();
        // Keys that may have expired by one of the clocks are not decided here.
        let alive = |meta: Meta| {
            let is_string = meta.of == Type::String.stored();
            (is_string && is_alive(meta.deadline_ms, now_ms)).then_some(true)
        };
        core.get_now(&internal_key(key), out, alive)
    }

    /// Whether a replica of this range is here.
    pub fn holds(&self, range: RangeId) -> bool {
        self.db().core().ranges.applied(range).is_ok()
    }

    /// How many keys these ranges hold, once those that were written while the log was replayed are counted.
    ///
    /// # Errors
    /// What keeps them from being counted.
    pub async fn count_keys(&self, ranges: &[RangeId]) -> Result<u64> {
        self.db().core().await_counts().await?;
        Ok(self.keys_in(ranges))
    }

    /// How many keys these ranges hold, those that have expired and are yet to be removed included.
    pub fn keys_in(&self, ranges: &[RangeId]) -> u64 {
        let counts = self.db().core().ranges.counts(ranges);
        counts.keys.try_into().unwrap_or(0)
    }

    /// How many keys there are in all ranges, those that have expired and are yet to be removed included.
    pub fn dbsize(&self) -> u64 {
        self.db().machine().keys()
    }

    /// Live keys of a range in order, at most `most` of them, after `behind`.
    ///
    /// # Errors
    /// Those of storage.
    pub async fn keys(
        &self,
        range: RangeId,
        behind: Option<&[u8]>,
        most: usize,
        now_ms: u64,
    ) -> Result<Vec<Bytes>> {
        let pairs = self.pairs(range, behind, most, now_ms).await?;
        Ok(pairs.into_iter().map(|(key, _)| key).collect())
    }

    /// As [`RangeStore::keys`], with the values; all as they were at one moment.
    ///
    /// # Errors
    /// Those of storage.
    pub async fn pairs(
        &self,
        range: RangeId,
        behind: Option<&[u8]>,
        most: usize,
        now_ms: u64,
    ) -> Result<Vec<(Bytes, Bytes)>> {
        let (start, end) = keys_of(number_of_range(range)?);
        let mut bounds = Range::between(&start, &end);
        if let Some(key) = behind {
            bounds.start = Some([&start, key, &[0]].concat().into());
        }
        let mut found = Vec::new();
        let mut keys = self.scan(bounds)?;
        while found.len() < most
            && let Some((place, value)) = keys.next().await?
        {
            let key = Bytes::copy_from_slice(&place[KEYS_PREFIX_BYTES..]);
            let value = Bytes::copy_from_slice(value);
            if is_alive(keys.deadline_ms(), now_ms) {
                found.push((key, value));
            }
        }
        Ok(found)
    }

    /// The reply of SCANRANGE for these ranges.
    ///
    /// # Errors
    /// Those of storage.
    pub async fn in_order(
        &self,
        range: &KeyRange,
        ranges: &[RangeId],
        now_ms: u64,
    ) -> Result<Reply> {
        keys_in_order(range, numbers_of(ranges), now_ms, |range| self.scan(range)).await
    }

    /// The live key of this rank, counted through the ranges one after the other; the last one if there are fewer.
    ///
    /// # Errors
    /// Those of storage.
    pub async fn key_of_rank(
        &self,
        ranges: &[RangeId],
        rank: u64,
        now_ms: u64,
    ) -> Result<Option<Bytes>> {
        key_of_rank(numbers_of(ranges), rank, now_ms, |range| self.scan(range)).await
    }

    /// The command that removes expired keys of a range, if there are any, and when the next key expires. The range's
    /// leader proposes it.
    ///
    /// # Errors
    /// Those of storage.
    pub async fn due(&self, range: RangeId, now_ms: u64) -> Result<(Option<Bytes>, Option<u64>)> {
        let (start, end) = deadlines_of(number_of_range(range)?);
        let mut found: Vec<(u64, Bytes)> = Vec::new();
        let mut next_ms = None;
        let mut deadlines = self.scan(Range::between(&start, &end))?;
        while let Some((place, _)) = deadlines.next().await? {
            let Some((deadline_ms, key)) = split_deadline(place) else {
                continue;
            };
            if deadline_ms > now_ms || found.len() == EXPIRE_AT_ONCE {
                next_ms = Some(deadline_ms);
                break;
            }
            found.push((deadline_ms, Bytes::copy_from_slice(key)));
        }
        let keys = found
            .iter()
            .map(|(deadline_ms, key)| (*deadline_ms, &key[..]));
        Ok(((!found.is_empty()).then(|| expire_payload(keys)), next_ms))
    }

    /// Scans all keys, expired ones included.
    pub(super) fn scan(&self, range: Range) -> Result<Scan<S, R, Commands>> {
        let core = self.db().core();
        Scan::new(core, crate::db::Pin::unexpired(core), range)
    }
}

fn numbers_of(ranges: &[RangeId]) -> impl Iterator<Item = u16> {
    ranges.iter().filter_map(|&range| u16::try_from(range).ok())
}

fn number_of_range(range: RangeId) -> Result<u16> {
    span_of(range)?;
    match u16::try_from(range) {
        Ok(arc) if range != META => Ok(arc),
        _ => Err(invalid("this range has no keys")),
    }
}

fn check_reads(command: &Command) -> Result<()> {
    if command.is_write() {
        return Err(only_reads());
    }
    Ok(())
}

pub(super) fn is_alive(deadline_ms: u64, now_ms: u64) -> bool {
    deadline_ms == 0 || deadline_ms > now_ms
}

/// The result of a read.
#[derive(Clone, Debug)]
pub struct Seen {
    /// The reply by the log's time.
    pub reply: Reply,
    /// The reply by the clock, where that is ahead and makes a difference.
    pub later: Option<Reply>,
    /// A key has expired by the clock and not by the log: a read that has to be certain waits for the log.
    pub elapses: bool,
    /// Keys that were found.
    pub hits: u64,
    /// Keys that were not found.
    pub misses: u64,
}
