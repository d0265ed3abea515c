//! Runs reads on the applied state. Expiry is judged by the log's time (the timestamp of the last applied entry), not by
//! the wall clock.

use std::ops::Range;
use std::sync::atomic::Ordering::SeqCst;

use super::{Overlay, RangeStore, invalid_error};
use crate::ring::ids::{Index, RangeId};
use bytes::Bytes;
use trilith_redis::collection::{Namespace, StoredValue, Type, first_field_deadline};
use trilith_redis::command::{
    ApplyParams, Command, Paging, Quota, ReadSummary, Reply, Scope, State, apply, internal_key,
    is_alive, try_read_inline,
};
use trilith_store::db::{Meta, Pin};
use trilith_store::{Result, Runtime, Storage};

/// A read's reply and statistics.
#[derive(Clone, Debug)]
pub struct ReadResult {
    /// The reply as of the last applied entry's timestamp.
    pub reply: Reply,
    /// The reply as of the range's expiry clock, if the clock is past the last applied entry's timestamp and the difference
    /// affects the reply.
    pub reply_at_clock: Option<Reply>,
    /// Whether a key has expired since the last applied entry's timestamp. A strong read then waits for a later entry.
    pub has_unlogged_expiry: bool,
    /// The number of keys found.
    pub hits: u64,
    /// The number of keys not found.
    pub misses: u64,
    /// [`ReadSummary::expired_field_ms`], as of the last applied entry's timestamp.
    pub expired_field_ms: Option<u64>,
}

impl<S: Storage, R: Runtime> RangeStore<S, R> {
    /// Runs a read-only command on a consistent view of the applied state.
    ///
    /// # Errors
    /// Storage errors; `Invalid` for a command that writes.
    pub async fn read(&self, command: &Command, now_ms: u64) -> Result<Reply> {
        let scope = self.read_scope(command, now_ms, Paging::Never);
        Ok(self.overlay().read(command, &scope).await?.0)
    }

    /// As [`RangeStore::read`], as of the last applied entry's timestamp, provided that the range has applied `min_index`.
    /// `clock` reads the range's expiry clock (rule 11). Returns `None` if the read must be retried: the replica is behind
    /// or being replaced, or a clock has just stepped back.
    ///
    /// # Errors
    /// As [`RangeStore::read`]; `Invalid` if this node has no replica of the range.
    pub async fn read_range(
        &self,
        range: RangeId,
        command: &Command,
        min_index: Index,
        clock: impl FnOnce() -> u64,
        paging: Paging,
    ) -> Result<Option<ReadResult>> {
        let backward_clock_steps = self.inner.backward_clock_steps.load(SeqCst);
        let mut overlay = self.overlay();
        // Read the status after pinning, so that the pinned state is never newer than the status's timestamp.
        let status = self.ranges().status(range)?;
        let applied = status.applied;
        // A state pinned before the clock was set back may have expired keys, which the new, earlier time would revive.
        let has_stepped_back = self.inner.backward_clock_steps.load(SeqCst) != backward_clock_steps;
        if status.is_replacing || applied.index < min_index || has_stepped_back {
            return Ok(None);
        }
        let mut scope = self.read_scope(command, applied.time_ms, paging);
        let (reply, reads) = overlay.read(command, &scope).await?;
        let depends_on_time = reply_depends_on_time(command);
        let now_ms = match depends_on_time || reads.first_deadline_ms.is_some() {
            true => clock(),
            false => 0,
        };
        let has_unlogged_expiry = reads
            .first_deadline_ms
            .is_some_and(|deadline_ms| deadline_ms <= now_ms);
        let mut reply_at_clock = None;
        if has_unlogged_expiry || (depends_on_time && now_ms > scope.now_ms) {
            scope.now_ms = now_ms;
            reply_at_clock = Some(overlay.read(command, &scope).await?.0);
        }
        Ok(Some(ReadResult {
            reply,
            reply_at_clock,
            has_unlogged_expiry,
            hits: reads.hits,
            misses: reads.misses,
            expired_field_ms: reads.expired_field_ms,
        }))
    }

    /// Looks up a string in memory only. Returns `true` and appends its value to `out` if it exists, `false` if it does
    /// not, and `None` if [`RangeStore::read_range`] is needed. Neither the last applied entry's timestamp nor the range's
    /// expiry clock may be later than `now_ms`.
    #[inline]
    pub(crate) fn get_cached(
        &self,
        namespace: Namespace,
        key: &[u8],
        now_ms: impl Fn() -> u64,
        out: &mut Vec<u8>,
    ) -> Option<bool> {
        // Leave keys that may have expired to the slow path.
        let alive = |meta: Meta| {
            let is_alive = meta.deadline_ms == 0 || is_alive(meta.deadline_ms, now_ms());
            (meta.value_type == Type::String.encode(false) && is_alive).then_some(true)
        };
        self.ranges()
            .try_get(&internal_key(namespace, key), out, alive)
            .ok()?
    }

    /// Serves a read from memory, if the range has applied `min_index`. `None` if [`RangeStore::read_range`] is needed.
    #[inline]
    pub(crate) fn try_read(
        &self,
        range: RangeId,
        command: &Command,
        min_index: Index,
        clock: impl Fn() -> u64,
        paging: Paging,
    ) -> Option<(Reply, ReadSummary)> {
        let backward_clock_steps = self.inner.backward_clock_steps.load(SeqCst);
        let status = self.ranges().status(range).ok();
        let applied = status.filter(|status| !status.is_replacing)?.applied;
        // A backward clock step changes `clock` when its entry is appended, but `applied.time_ms` only on apply.
        let now_ms = || clock().max(applied.time_ms);
        let range_id = u16::try_from(range).ok()?;
        let (reply, reads) = match command.split_database() {
            (database, Command::Get(key)) => {
                let (range, mut value) = (range_id, Vec::new());
                let namespace = Namespace { range, database };
                let is_found = self.get_cached(namespace, key, now_ms, &mut value)?;
                let reads = ReadSummary {
                    hits: is_found.into(),
                    misses: (!is_found).into(),
                    ..ReadSummary::default()
                };
                let reply = is_found.then(|| Reply::Bulk(value.into()));
                (reply.unwrap_or(Reply::Null), reads)
            }
            _ if reply_depends_on_time(command) => return None,
            _ => self.read_cached(command, range_id..range_id + 1, applied.time_ms, paging)?,
        };
        let status = self.ranges().status(range).ok()?;
        // The state that was read may be newer than `applied`, but not newer than `status`.
        let is_live = |deadline_ms| deadline_ms > now_ms().max(status.applied.time_ms);
        let is_valid = !status.is_replacing
            && status.applied.index >= min_index
            && reads.first_deadline_ms.is_none_or(is_live)
            && self.inner.backward_clock_steps.load(SeqCst) == backward_clock_steps;
        is_valid.then_some((reply, reads))
    }

    /// Serves any read from memory, provided that its reply is neither paged nor an error. Its keys must be in `ranges`.
    pub(crate) fn read_cached(
        &self,
        command: &Command,
        ranges: Range<u16>,
        now_ms: u64,
        paging: Paging,
    ) -> Option<(Reply, ReadSummary)> {
        let scope = Scope {
            ranges,
            ..self.read_scope(command, now_ms, paging)
        };
        try_read_inline(command, self.overlay().records(), scope)
    }

    /// Whether a command that [may read a whole value](Command::may_read_whole_value) is known to read little data in the
    /// current state.
    pub(crate) fn is_small_read(&self, command: &Command, now_ms: u64) -> bool {
        let (overlay, database) = (self.overlay(), command.split_database().0);
        let max_bytes = self.limits().increment_bytes();
        let is_small = |key: &Bytes| {
            let namespace = self.mode().namespace_of(database, key);
            let record = overlay.records().get(&internal_key(namespace, key));
            record.is_ok_and(|record| {
                record.is_none_or(|(bytes, meta)| {
                    Type::decode(meta.value_type).is_ok_and(|(_, is_large)| {
                        StoredValue { bytes, is_large }.total_bytes() <= max_bytes
                    })
                })
            })
        };
        let scope = Scope {
            params: self.apply_params(Quota::Memory(max_bytes)),
            ..Scope::at(self.mode(), now_ms, 0)
        };
        // No trial run for DIGEST: one whole string always fits the quota, so the trial would read all of it and succeed.
        let is_digest =
            matches!(command.split_database().1, Command::Call(call) if call.name() == "digest");
        command.keys().all(is_small)
            || !is_digest && try_read_inline(command, overlay.records(), scope).is_some()
    }

    /// Whether any of a command's keys may be a large hash with fields that have expired by `by_ms`.
    pub(crate) fn may_have_expired_fields(&self, command: &Command, by_ms: u64) -> bool {
        let (overlay, database) = (self.overlay(), command.split_database().0);
        command.keys().any(|key| {
            let stored_key = internal_key(self.mode().namespace_of(database, key), key);
            match overlay.records().meta(&stored_key) {
                Ok(Some(meta)) if meta.value_type == Type::expiring_hash(true) => {}
                found => return found.is_err(),
            }
            let has_expired_field =
                |(header, _): (Bytes, Meta)| first_field_deadline(&header, true) <= by_ms;
            (overlay.records().get(&stored_key))
                .map_or(true, |record| record.is_some_and(has_expired_field))
        })
    }

    /// Runs a read on a pinned state. If `can_stream`, the reply may be paged ([`Reply::Long`]).
    ///
    /// # Errors
    /// As [`RangeStore::read`].
    pub(crate) async fn read_at(
        &self,
        pin: &Pin<S, R>,
        command: &Command,
        now_ms: u64,
        can_stream: bool,
    ) -> Result<(Reply, ReadSummary)> {
        let scope = self.read_scope(command, now_ms, Paging::direct(can_stream));
        let mut overlay = self.overlay_on(self.ranges().share_pin(pin));
        overlay.read(command, &scope).await
    }

    /// The random seed for a read. Reads have no log entry to supply one, so it comes from the runtime.
    pub(super) fn read_seed(&self, command: &Command) -> u64 {
        match command.split_database().1 {
            Command::Call(_) | Command::Exec(_) => self.db().runtime().seed(),
            _ => 0,
        }
    }

    fn read_scope(&self, command: &Command, now_ms: u64, paging: Paging) -> Scope {
        let seed = self.read_seed(command);
        Scope {
            paging,
            params: ApplyParams::with_quota(Quota::Memory(self.max_command_bytes())),
            ..Scope::at(self.mode(), now_ms, seed)
        }
    }

    /// Whether this node has a replica of the range.
    pub fn has_replica(&self, range: RangeId) -> bool {
        self.ranges().applied(range).is_ok()
    }
}

impl<S: Storage, R: Runtime> Overlay<'_, S, R> {
    async fn read(&mut self, command: &Command, scope: &Scope) -> Result<(Reply, ReadSummary)> {
        if command.is_write() {
            return Err(invalid_error("a write command cannot run as a read"));
        }
        let read = |state: &mut State<'_>| {
            let reply = apply(command, state)?;
            Ok((reply, state.reads, std::mem::take(&mut state.pagers)))
        };
        let (mut reply, reads, pagers) = self.run_with_searches(scope, read).await?;
        self.attach(&mut reply, pagers);
        Ok((reply, reads))
    }
}

/// Whether the reply contains a duration, which changes even if the log does not advance.
fn reply_depends_on_time(command: &Command) -> bool {
    match command.split_database().1 {
        Command::Call(call) => matches!(
            call.name(),
            "ttl" | "pttl" | "httl" | "hpttl" | "expiretime" | "pexpiretime" | "xinfo" | "xpending"
        ),
        Command::Exec(transaction) => transaction.commands().iter().any(reply_depends_on_time),
        _ => false,
    }
}
