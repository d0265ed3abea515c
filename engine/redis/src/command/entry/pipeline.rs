//! Carries a client's pipeline through the log: its parsed commands, and their results.
//!
//! Each write has an entry. The applier runs the parsed command instead of decoding that entry, and then the reads that
//! follow it in the pipeline, which are not logged. A pipeline therefore takes one round of proposals however it mixes reads
//! and writes, and each read sees exactly the writes before it.
//!
//! The entries of a pipeline share one WAL append and one apply batch, which account for the cost of locking and
//! bookkeeping. One entry for many commands would save about 15 bytes and a checksum per command, but flushes, the archive
//! and forwarding would all have to track positions within an entry.

use std::ops::Range;

use crate::Mode;
use crate::collection::Type;
use crate::command::keyspace::{InternalKey, prefetch_hash};
use crate::command::{
    ApplyParams, Command, Paging, Quota, ReadSummary, Reply, Scope, State, apply, is_alive,
};
use trilith_store::ranges::{Changes, Records};

/// A write of at least this size is decoded from its entry. The store keeps a large value without copying it, and a parsed
/// value shares its allocation with the client's other input.
pub const MAX_SHARED_BYTES: usize = 4096;
/// The quota of a read that the applier runs after a pipelined write. A larger read would delay the entries after it.
const MAX_READ_BYTES: u64 = 256 << 10;
/// Once read replies use this much memory, the remaining reads are deferred until those replies have been sent.
const MAX_REPLY_BYTES: u64 = 1 << 20;
/// The number of commands whose reads are prefetched together.
const PREFETCH_WINDOW: usize = 32;

/// The result of one command in a pipeline.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PipelineResult {
    Reply(Reply),
    /// A deferred read, to be run on the pinned state with this index.
    Pinned(usize),
    /// An entry that has no command.
    Empty,
}

/// Options for the reads of a pipeline.
#[derive(Clone, Copy, Debug, Default)]
pub struct ReadOptions {
    pub mode: Mode,
    /// An upper bound on the clocks of all ranges that are read.
    pub time_ms: u64,
    pub seed: u64,
    /// Whether the caller accepts paged replies. See [`Paging::direct`].
    pub can_stream: bool,
}

/// A client's parsed commands, which the applier runs, and their results. The default has no commands, and only collects
/// one result per entry.
#[derive(Debug, Default)]
pub struct Pipeline {
    pub commands: Vec<Command>,
    /// The results so far, in command order.
    pub results: Vec<PipelineResult>,
    /// The hits and misses of the completed reads.
    pub reads: ReadSummary,
    /// The indexes of the commands that have not run yet. The first is a write.
    remaining: Range<usize>,
    /// The index up to which reads have been prefetched.
    prefetch_end: usize,
    options: ReadOptions,
    reply_bytes: u64,
    pin_count: usize,
}

impl Pipeline {
    /// Creates a pipeline that runs the commands in `range`, of which the first must be a write.
    pub fn new(commands: Vec<Command>, range: Range<usize>, options: ReadOptions) -> Self {
        debug_assert!(commands[range.start].is_write());
        Self {
            commands,
            results: Vec::with_capacity(range.len()),
            remaining: range,
            options,
            ..Self::default()
        }
    }

    #[inline]
    fn next(&self) -> Option<&Command> {
        self.commands[self.remaining.clone()].first()
    }

    /// Returns the parsed command of the next entry, unless its payload is so long that it must be decoded.
    #[inline]
    pub(crate) fn parsed(&self, payload_len: usize) -> Option<&Command> {
        self.next().filter(|_| payload_len < MAX_SHARED_BYTES)
    }

    /// Records a write's reply and runs the reads that follow it. Returns whether any read was deferred and needs a pin.
    #[inline]
    pub(crate) fn record_reply(
        &mut self,
        reply: Option<Reply>,
        mut state: Option<&dyn Records>,
    ) -> bool {
        let result = reply.map_or(PipelineResult::Empty, PipelineResult::Reply);
        self.results.push(result);
        self.remaining.next();
        let mut wants_pin = false;
        while self.next().is_some_and(|command| !command.is_write()) {
            state = state.filter(|_| self.reply_bytes < MAX_REPLY_BYTES);
            if let Some(state) = state.filter(|_| self.remaining.start >= self.prefetch_end) {
                self.prefetch(state);
            }
            let served =
                state.and_then(|state| self.try_get(state).or_else(|| self.try_read(state)));
            if served.is_none() {
                wants_pin = true;
                self.results.push(PipelineResult::Pinned(self.pin_count));
            }
            self.remaining.next();
        }
        self.pin_count += usize::from(wants_pin);
        wants_pin
    }

    /// Prefetches the keys of the next reads, so that their CPU cache misses overlap.
    fn prefetch(&mut self, records: &dyn Records) {
        let Range { start, end } = self.remaining;
        self.prefetch_end = end.min(start + PREFETCH_WINDOW);
        let hash_of = |command: &Command| {
            let (database, key) = match command.split_database() {
                (database, Command::Get(key)) => (database, key),
                (_, command) if command.is_write() => return None,
                (database, command) => (database, command.keys().next()?),
            };
            prefetch_hash(self.options.mode.namespace_of(database, key), key)
        };
        let window = &self.commands[start..self.prefetch_end];
        records.prefetch_hashes(&mut window.iter().filter_map(hash_of));
    }

    /// Fast path for a GET of a plain string or a missing key. Setting up a [`State`] would take longer than the read, and
    /// a quota always allows one record.
    fn try_get(&mut self, records: &dyn Records) -> Option<()> {
        let (database, Command::Get(key)) = self.next()?.split_database() else {
            return None;
        };
        let ReadOptions { mode, time_ms, .. } = self.options;
        let mut record_key = InternalKey::EMPTY;
        let found = records.get(record_key.set(mode.namespace_of(database, key), key));
        match found.ok()? {
            None => self.add_read(Reply::Null, 0, 1),
            Some((value, meta))
                if meta.value_type == Type::String.encode(false)
                    && is_alive(meta.deadline_ms, time_ms) =>
            {
                self.add_read(Reply::Bulk(value), 1, 0);
            }
            Some(_) => return None,
        }
        Some(())
    }

    /// Runs the next command, if its reply is short and it can be served from memory.
    fn try_read(&mut self, records: &dyn Records) -> Option<()> {
        let ReadOptions {
            mode,
            time_ms,
            seed,
            can_stream,
        } = self.options;
        let seed = seed.wrapping_add(self.remaining.start as u64);
        let scope = Scope::for_short_read(mode, time_ms, seed, can_stream);
        let (reply, reads) = try_read_inline(self.next()?, records, scope)?;
        self.add_read(reply, reads.hits, reads.misses);
        Some(())
    }

    #[inline]
    fn add_read(&mut self, reply: Reply, hits: u64, misses: u64) {
        self.reply_bytes += reply.logical_bytes();
        self.reads.hits += hits;
        self.reads.misses += misses;
        self.results.push(PipelineResult::Reply(reply));
    }
}

impl Scope {
    /// Returns the scope for a read that delays entries, with a small quota so that a long read ends early.
    pub fn for_short_read(mode: Mode, now_ms: u64, seed: u64, can_stream: bool) -> Self {
        Self {
            paging: Paging::direct(can_stream),
            params: ApplyParams::with_quota(Quota::Memory(MAX_READ_BYTES)),
            ..Self::at(mode, now_ms, seed)
        }
    }
}

/// Attempts a read without waiting. Returns `None` if it aborts, encounters an expired key, or has a paged or error reply.
#[inline]
pub fn try_read_inline(
    command: &Command,
    records: &dyn Records,
    scope: Scope,
) -> Option<(Reply, ReadSummary)> {
    let mut changes = Changes::default();
    let mut state = State::new(records, &mut changes, scope);
    state.may_stop_on_expired = true;
    let reply = apply(command, &mut state).ok()?;
    let is_complete = !state.reads.has_expired && state.pagers.is_empty() && !reply.is_error();
    is_complete.then_some((reply, state.reads))
}
