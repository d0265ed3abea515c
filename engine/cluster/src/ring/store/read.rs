//! Runs reads on applied state. The caller gives the time: the log's, not the clock's.

use std::sync::atomic::Ordering::SeqCst;

use super::{Overlay, RangeStore, invalid};
use crate::ring::ids::{Index, RangeId};
use bytes::Bytes;
use trilith_redis::collection::StoredValue;
use trilith_redis::collection::{Namespace, Type, first_field_deadline};
use trilith_redis::command::{
    Bounds, Command, Paging, Quota, ReadSummary, Reply, Scope, State, apply, internal_key,
    is_alive, read_now,
};
use trilith_store::db::{Meta, Pin};
use trilith_store::{Result, Runtime, Storage};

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
    /// See [`ReadSummary::expired_field_ms`]. It is by the log's time.
    pub expired_field_ms: Option<u64>,
}

impl<S: Storage, R: Runtime> RangeStore<S, R> {
    /// The reply to a read-only command on the applied state, all of its keys at one moment.
    ///
    /// # Errors
    /// Those of storage; `Invalid` for a command that writes.
    pub async fn read(&self, command: &Command, now_ms: u64) -> Result<Reply> {
        let scope = self.scope_of_read(command, now_ms, Paging::Never);
        Ok(self.overlay().read(command, &scope).await?.0)
    }

    /// As [`RangeStore::read`], at the time of the range's log, of a range that has applied `at_least`; `clock`
    /// reads the range's clock (rule 11). `None` if the read has to be repeated: the replica is being replaced, or a
    /// clock has just stepped back.
    ///
    /// # Errors
    /// As [`RangeStore::read`]; `Invalid` if the range is not here.
    pub async fn read_in(
        &self,
        range: RangeId,
        command: &Command,
        at_least: Index,
        clock: impl FnOnce() -> u64,
        paging: Paging,
    ) -> Result<Option<Seen>> {
        let steps_back = self.inner.steps_back.load(SeqCst);
        let mut overlay = self.overlay();
        // Read after the state was pinned, which may be older than this time, and not newer.
        let status = self.ranges().status(range)?;
        let applied = status.applied;
        // The state before a step back has keys that would be alive by the time after it.
        let has_stepped_back = self.inner.steps_back.load(SeqCst) != steps_back;
        if status.is_replacing || applied.index < at_least || has_stepped_back {
            return Ok(None);
        }
        let mut scope = self.scope_of_read(command, applied.time_ms, paging);
        let (reply, reads) = overlay.read(command, &scope).await?;
        let tells_time = tells_time(command);
        let now_ms = match tells_time || reads.first_deadline_ms.is_some() {
            true => clock(),
            false => 0,
        };
        let elapses = reads
            .first_deadline_ms
            .is_some_and(|deadline_ms| deadline_ms <= now_ms);
        let mut later = None;
        if elapses || (tells_time && now_ms > scope.now_ms) {
            scope.now_ms = now_ms;
            later = Some(overlay.read(command, &scope).await?.0);
        }
        Ok(Some(Seen {
            reply,
            later,
            elapses,
            hits: reads.hits,
            misses: reads.misses,
            expired_field_ms: reads.expired_field_ms,
        }))
    }

    /// Looks a string up in memory alone. True if it is there, with its value appended to `out`; false if it is not
    /// there. `None` if [`RangeStore::read_in`] has to be asked. Neither the log's time nor the clock's may be later
    /// than `now_ms`.
    #[inline]
    pub(crate) fn get_now(
        &self,
        home: Namespace,
        key: &[u8],
        now_ms: impl Fn() -> u64,
        out: &mut Vec<u8>,
    ) -> Option<bool> {
        // Keys that may have expired by one of the clocks are not decided here.
        let alive = |Meta {
                         value_type: of,
                         deadline_ms,
                     }| {
            let is_alive = deadline_ms == 0 || is_alive(deadline_ms, now_ms());
            (of == Type::String.encode(false) && is_alive).then_some(true)
        };
        self.ranges()
            .get_now(&internal_key(home, key), out, alive)
            .ok()?
    }

    /// Answers a GET from memory, if the range has applied `at_least`. `None` if [`RangeStore::read_in`] has to be asked.
    #[inline]
    pub(crate) fn get_in(
        &self,
        range: RangeId,
        command: &Command,
        at_least: Index,
        clock: impl Fn() -> u64,
    ) -> Option<Reply> {
        let (database, Command::Get(key)) = command.split_database() else {
            return None;
        };
        let steps_back = self.inner.steps_back.load(SeqCst);
        let applied = self.ranges().status(range).ok()?.applied;
        // The clock steps back when that entry is appended, and the state only when it is applied.
        let now_ms = || clock().max(applied.time_ms);
        let (home, mut value) = (self.mode().namespace_of(database, key), Vec::new());
        let is_found = self.get_now(home, key, now_ms, &mut value)?;
        let status = self.ranges().status(range).ok()?;
        let is_valid = !status.is_replacing
            && status.applied.index >= at_least
            && self.inner.steps_back.load(SeqCst) == steps_back;
        is_valid.then(|| {
            if is_found {
                Reply::Bulk(value.into())
            } else {
                Reply::Null
            }
        })
    }

    /// Answers any read from memory whose reply is short and no error.
    pub(crate) fn read_now(&self, command: &Command, now_ms: u64) -> Option<(Reply, ReadSummary)> {
        let scope = self.scope_of_read(command, now_ms, Paging::IfLong);
        read_now(command, self.overlay().records(), scope)
    }

    /// Whether a command that [may read much](Command::may_read_whole_value) is known not to, on the state as it is.
    pub(crate) fn reads_little(&self, command: &Command, now_ms: u64) -> bool {
        let (overlay, database) = (self.overlay(), command.split_database().0);
        let max_bytes = self.limits().increment_bytes();
        let is_small = |key: &Bytes| {
            let record = overlay
                .records()
                .get(&internal_key(self.mode().namespace_of(database, key), key));
            record.is_ok_and(|record| {
                record.is_none_or(|(bytes, meta)| {
                    Type::decode(meta.value_type).is_ok_and(|(_, is_large)| {
                        StoredValue { bytes, is_large }.total_bytes() <= max_bytes
                    })
                })
            })
        };
        let scope = Scope {
            bounds: self.bounds(Quota::Memory(max_bytes)),
            ..Scope::at(self.mode(), now_ms, 0)
        };
        // One whole string always fits the quota, so a trial of DIGEST would read all of it and succeed.
        let is_digest =
            matches!(command.split_database().1, Command::Call(call) if call.name() == "digest");
        command.keys().all(is_small)
            || !is_digest && read_now(command, overlay.records(), scope).is_some()
    }

    /// Whether a command's key may have a large hash of which fields have expired by a time.
    pub(crate) fn may_meet_expired_fields(&self, command: &Command, by_ms: u64) -> bool {
        let (overlay, database) = (self.overlay(), command.split_database().0);
        command.keys().any(|key| {
            let place = internal_key(self.mode().namespace_of(database, key), key);
            match overlay.records().meta(&place) {
                Ok(Some(meta)) if meta.value_type == Type::expiring_hash(true) => {}
                found => return found.is_err(),
            }
            let is_early =
                |(header, _): (Bytes, Meta)| first_field_deadline(&header, true) <= by_ms;
            (overlay.records().get(&place)).map_or(true, |record| record.is_some_and(is_early))
        })
    }

    /// Runs a read on a pinned state. With `streams` the reply may be a [`Reply::Long`].
    ///
    /// # Errors
    /// As [`RangeStore::read`].
    pub(crate) async fn read_at(
        &self,
        pin: &Pin<S, R>,
        command: &Command,
        now_ms: u64,
        streams: bool,
    ) -> Result<(Reply, ReadSummary)> {
        let scope = self.scope_of_read(command, now_ms, Paging::direct(streams));
        let mut overlay = self.overlay_on(self.ranges().share_pin(pin));
        overlay.read(command, &scope).await
    }

    /// A read has no entry, and so no seed: the host has one for those that pick at random.
    pub(super) fn seed_of_read(&self, command: &Command) -> u64 {
        match command.split_database().1 {
            Command::Call(_) | Command::Exec(_) => self.db().runtime().seed(),
            _ => 0,
        }
    }

    fn scope_of_read(&self, command: &Command, now_ms: u64, paging: Paging) -> Scope {
        let seed = self.seed_of_read(command);
        Scope {
            paging,
            bounds: Bounds::with_quota(Quota::Memory(self.command_bytes())),
            ..Scope::at(self.mode(), now_ms, seed)
        }
    }

    /// Whether a replica of this range is here.
    pub fn holds(&self, range: RangeId) -> bool {
        self.ranges().applied(range).is_ok()
    }
}

impl<S: Storage, R: Runtime> Overlay<'_, S, R> {
    async fn read(&mut self, command: &Command, scope: &Scope) -> Result<(Reply, ReadSummary)> {
        if command.is_write() {
            return Err(invalid("a write command cannot run as a read"));
        }
        let read = |state: &mut State<'_>| {
            Ok((
                apply(command, state)?,
                state.reads,
                std::mem::take(&mut state.pagers),
            ))
        };
        let (mut reply, reads, pagers) = self.run_with_searches(scope, read).await?;
        self.attach(&mut reply, pagers);
        Ok((reply, reads))
    }
}

/// Whether the reply has a duration in it, which changes even where the log stands still.
fn tells_time(command: &Command) -> bool {
    match command.split_database().1 {
        Command::Call(call) => matches!(
            call.name(),
            "ttl" | "pttl" | "httl" | "hpttl" | "expiretime" | "pexpiretime" | "xinfo" | "xpending"
        ),
        Command::Exec(transaction) => transaction.commands().iter().any(tells_time),
        _ => false,
    }
}
