//! Prepares for a command before it is logged: checks that its writes fit in memory, and loads what it will read.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::task::Poll;

use bytes::Bytes;

use super::RangeStore;
use crate::ring::entry::Entry;
use trilith_redis::collection::Limits;
use trilith_redis::command::{
    ApplyParams, Command, DEADLINE_PREFIX_BYTES, MAX_PREFETCHED_KEY_BYTES, METERED_SINCE, Quota,
    Scope, State, apply, command_in, prefetch_for_maintenance, prefetch_hash,
};
use trilith_store::abort::Abort;
use trilith_store::db::{EntryFootprint, SIZE_CHECK_THRESHOLD_BYTES};
use trilith_store::{Result, Runtime, Storage};

/// The number of commands to read ahead after one has needed a disk read.
const READ_AHEAD_COMMANDS: usize = 1_000;

/// The maximum number of a batch's commands that read from disk concurrently.
const MAX_CONCURRENT_LOADS: usize = 8;

/// Enough loads for a change to a large sorted set. A dry run that needs more retains what it has loaded.
const MAX_UNPINNED_LOADS: usize = 8;

/// Decides when to read ahead. Read-ahead runs a command twice, so it is enabled only while commands need disk reads.
#[derive(Default)]
pub(super) struct ReadAhead {
    /// The number of disk reads during apply, as of the last check.
    disk_reads: AtomicU64,
    /// The number of commands still to be read ahead.
    remaining: AtomicUsize,
}

impl<S: Storage, R: Runtime> RangeStore<S, R> {
    /// Sets the collection size limits for the entries that this node proposes. Tests use small limits.
    pub fn set_limits(&self, limits: Limits) {
        *self.inner.limits.lock() = limits;
    }

    /// The memory limit of one command, transaction or script on this node.
    pub(crate) fn max_command_bytes(&self) -> u64 {
        self.ranges().max_command_bytes() as u64
    }

    /// The maximum memory that one entry's records may use without spilling.
    pub(crate) fn max_entry_bytes(&self) -> usize {
        self.ranges().max_entry_bytes()
    }

    pub(crate) fn limits(&self) -> Limits {
        *self.inner.limits.lock()
    }

    /// Returns the parameters to record in new entries, with this node's collection size limits and `quota`.
    pub(crate) fn apply_params(&self, quota: Quota) -> ApplyParams {
        ApplyParams {
            limits: self.limits(),
            ..ApplyParams::with_quota(quota)
        }
    }

    /// Checks that an entry fits in the log and in the memory budget. The budget is not checked if a memory quota is
    /// enforced when the entry is applied.
    ///
    /// # Errors
    /// `Invalid` if the entry is too large.
    pub(crate) fn check_entry_size(
        &self,
        command: &Command,
        payload: &[u8],
        params: Option<ApplyParams>,
    ) -> Result<()> {
        if payload.len() < SIZE_CHECK_THRESHOLD_BYTES {
            return Ok(());
        }
        let (db, mut needs) = (self.ranges(), EntryFootprint::default());
        if let Some(quota @ Quota::Memory(_)) = params.map(|params| params.quota)
            && command.needs_params(quota)
        {
            return db.check_size(payload.len(), &needs);
        }
        let (_, command) = command.split_database();
        let large_value_bytes = db.context().options().large_value_bytes;
        let mut values = match command {
            Command::MSet(pairs) => Some(pairs.iter().skip(1).step_by(2)),
            _ => None,
        };
        for key in command.keys() {
            let value = values.as_mut().and_then(Iterator::next);
            let inline = value.map_or(usize::MAX, Bytes::len).min(large_value_bytes);
            let key_bytes = DEADLINE_PREFIX_BYTES + key.len();
            // Count two records per key: its own, and one in the deadline index.
            match command {
                Command::Del(_) => needs.add(key_bytes),
                _ => needs.add(key_bytes + inline),
            }
            needs.add(key_bytes);
        }
        db.check_size(payload.len(), &needs)
    }

    /// Prefetches the records of these keys into the CPU cache, so that their cache misses overlap.
    pub(crate) fn prefetch<'a>(&self, keys: impl Iterator<Item = (u8, &'a [u8])>) {
        let mode = self.mode();
        let hash_of = |(database, key)| prefetch_hash(mode.namespace_of(database, key), key);
        // Skip long keys before computing their slots: a supposed key may be any argument, such as a script.
        let keys = keys.filter(|(_, key)| key.len() <= MAX_PREFETCHED_KEY_BYTES);
        self.ranges().prefetch(keys.filter_map(hash_of));
    }

    /// Prefetches the record of each command's first key.
    pub(crate) fn prefetch_first_keys<'a>(&self, commands: impl Iterator<Item = &'a Command>) {
        self.prefetch(commands.filter_map(|command| {
            let (database, command) = command.split_database();
            Some((database, &command.keys().next()?[..]))
        }));
    }

    /// Whether the next `commands` commands should be [read ahead](Self::read_ahead).
    pub(crate) fn should_read_ahead(&self, commands: usize) -> bool {
        // The counters are only hints, so lost updates between threads are harmless.
        let read_ahead = &self.inner.read_ahead;
        let (disk_reads, remaining) = (&read_ahead.disk_reads, &read_ahead.remaining);
        let current = self.ranges().apply_reads();
        if disk_reads.load(Relaxed) != current {
            disk_reads.store(current, Relaxed);
            remaining.store(READ_AHEAD_COMMANDS, Relaxed);
        }
        let before = remaining.load(Relaxed);
        if before > 0 {
            remaining.store(before.saturating_sub(commands), Relaxed);
        }
        before > 0
    }

    /// Loads the records that `commands` (each with its timestamp and random seed) will read when they are applied. Entries
    /// are applied serially, so a disk read during apply would delay all later entries. Returns the first error.
    pub(crate) async fn read_ahead(&self, commands: &[(&Command, u64, u64)]) -> Result<()> {
        let mut outcome = Ok(());
        for commands in commands.chunks(MAX_CONCURRENT_LOADS) {
            let begin = |&(command, now_ms, seed)| Box::pin(self.dry_run(command, now_ms, seed));
            let mut runs: Vec<_> = commands.iter().map(begin).collect();
            poll_fn(|context| {
                runs.retain_mut(|run| match run.as_mut().poll(context) {
                    Poll::Ready(Err(error)) if outcome.is_ok() => {
                        outcome = Err(error);
                        false
                    }
                    polled => polled.is_pending(),
                });
                match runs.is_empty() {
                    true => Poll::Ready(()),
                    false => Poll::Pending,
                }
            })
            .await;
        }
        outcome
    }

    /// Reads ahead for committed entries. Errors are ignored here: an error recurs when its entry is applied, by which time
    /// the earlier entries have been applied.
    pub(super) async fn read_ahead_for_entries(&self, entries: &[Arc<Entry>]) {
        let decode =
            |entry: &Arc<Entry>| Some((command_in(entry.payload())?, entry.time_ms, entry.seed));
        let decoded: Vec<_> = entries.iter().filter_map(decode).collect();
        let commands = decoded
            .iter()
            .map(|(command, time_ms, seed)| (command, *time_ms, *seed));
        let _read = self.read_ahead(&commands.collect::<Vec<_>>()).await;
    }

    /// Reads ahead for expiry and garbage collection entries, each of which reads hundreds of records.
    pub(crate) async fn read_ahead_for_sweep(&self, range: u16, payloads: &[Bytes], now_ms: u64) {
        let mut scope = Scope {
            ranges: range..range + 1,
            params: self.apply_params(Quota::Memory(u64::MAX)),
            ..Scope::at(self.mode(), now_ms, 0)
        };
        // Use the same semantics version as when the entries are applied.
        scope.params.semantics = METERED_SINCE;
        for payload in payloads {
            let read = |state: &mut State<'_>| prefetch_for_maintenance(payload, state);
            // An error recurs when the entry is applied.
            let _read = self.dry_run_with(&scope, read).await;
        }
    }

    async fn dry_run(&self, command: &Command, now_ms: u64, seed: u64) -> Result<()> {
        if command.is_keyspace_wide() {
            return Ok(());
        }
        // The concurrent runs share the memory limit of one command.
        let max_bytes = self.max_command_bytes() / MAX_CONCURRENT_LOADS as u64;
        let scope = Scope {
            params: self.apply_params(Quota::Memory(max_bytes)),
            ..Scope::at(self.mode(), now_ms, seed)
        };
        self.dry_run_with(&scope, |state| apply(command, state).map(drop))
            .await
    }

    /// Runs `work` and discards its effects. Keeps read-ahead enabled for longer if `work` needed a disk read.
    async fn dry_run_with(
        &self,
        scope: &Scope,
        work: impl Fn(&mut State<'_>) -> Result<(), Abort>,
    ) -> Result<()> {
        let keep_enabled = || (self.inner.read_ahead.remaining).store(READ_AHEAD_COMMANDS, Relaxed);
        // The first loads pin no state. A pin would keep the applier from overwriting records in place, and would send
        // the next run to the memtables for every record that has changed meanwhile.
        let mut previous = Vec::new();
        for _ in 0..MAX_UNPINNED_LOADS {
            let result = self.read_ahead_overlay().try_run(scope, &work);
            match result {
                Ok(()) => return Ok(()),
                Err(Abort::CacheMiss(miss)) if miss.keys.len() == 1 && miss.keys != previous => {
                    previous = miss.keys;
                }
                Err(_) => break,
            }
            keep_enabled();
            self.ranges().preload(&previous[0]).await?;
        }
        let (mut overlay, mut runs) = (self.read_ahead_overlay(), 0);
        let dry_run = overlay.run(scope, |state| {
            runs += 1;
            work(state)
        });
        dry_run.await?;
        if runs > 1 {
            keep_enabled();
        }
        Ok(())
    }
}
