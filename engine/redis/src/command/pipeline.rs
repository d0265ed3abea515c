//! A client's pipeline on its way through the log: the commands as they were parsed, and their answers.
//!
//! Each write has an entry. The applier runs the parsed command in place of decoding that entry, and then the reads that
//! follow it in the pipeline, which are not logged. So a pipeline takes one round whatever it alternates between, and
//! each read sees exactly the writes before it.
//!
//! The entries of a pipeline share the WAL append and the step, where the cost of locks and bookkeeping lies. One entry
//! for many commands would save about 15 bytes and a checksum for each, but flushes, the archive and forwarding would
//! all have to track positions within an entry.

use std::ops::Range;

use super::keyspace::{InternalKey, prefetch_hash};
use super::{Bounds, Command, Paging, Quota, Reads, Reply, Scope, State, apply, is_alive};
use crate::Mode;
use crate::collection::Type;
use trilith_store::ranges::{Changes, Records};

/// A write of this many bytes is decoded from its entry. The store keeps a large value without a copy, and a parsed one
/// shares its allocation with whatever else the client has sent.
pub const MAX_SHARED_BYTES: usize = 4096;
/// A read that needs more memory than this would hold up the entries after it.
const MAX_READ_BYTES: u64 = 256 << 10;
/// Once the replies to reads take this much memory, the other reads are left until those have been sent.
const MAX_REPLY_BYTES: u64 = 1 << 20;
/// The reads among so many commands are prefetched together.
const PREFETCHED_COMMANDS: usize = 32;

/// What has become of a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    Reply(Reply),
    /// A read that is yet to run, on the state of the pin with this number.
    Pinned(usize),
    /// An entry that has no command.
    Empty,
}

/// How the reads of a pipeline run.
#[derive(Clone, Copy, Debug, Default)]
pub struct ReadOptions {
    pub mode: Mode,
    /// No range that is read has a later time.
    pub time_ms: u64,
    pub seed: u64,
    /// See [`Paging::direct`].
    pub streams: bool,
}

/// See the module. The default has no commands, and only collects one answer for each entry.
#[derive(Debug, Default)]
pub struct Pipeline {
    pub commands: Vec<Command>,
    /// In the order of the commands, as far as they have run.
    pub answers: Vec<Answer>,
    /// What the reads with a reply have found.
    pub reads: Reads,
    /// The commands that are yet to run. The first is a write.
    left: Range<usize>,
    /// The reads before this command have been prefetched.
    prefetched: usize,
    options: ReadOptions,
    reply_bytes: u64,
    pins: usize,
}

impl Pipeline {
    /// The commands at `run`, of which the first is a write.
    pub fn new(commands: Vec<Command>, run: Range<usize>, options: ReadOptions) -> Self {
        debug_assert!(commands[run.start].is_write());
        Self {
            commands,
            answers: Vec::with_capacity(run.len()),
            left: run,
            options,
            ..Self::default()
        }
    }

    #[inline]
    fn next(&self) -> Option<&Command> {
        self.commands[self.left.clone()].first()
    }

    /// The command of the next entry, whose payload has this length, if it can be run as it is.
    #[inline]
    pub(super) fn parsed(&self, payload_len: usize) -> Option<&Command> {
        self.next().filter(|_| payload_len < MAX_SHARED_BYTES)
    }

    /// See [`Machine::deliver_reply`](trilith_store::ranges::Machine::deliver_reply).
    #[inline]
    pub(super) fn answer(&mut self, reply: Option<Reply>, mut state: Option<&dyn Records>) -> bool {
        self.answers
            .push(reply.map_or(Answer::Empty, Answer::Reply));
        self.left.next();
        let mut wants_pin = false;
        while self.next().is_some_and(|command| !command.is_write()) {
            state = state.filter(|_| self.reply_bytes < MAX_REPLY_BYTES);
            if let Some(state) = state.filter(|_| self.left.start >= self.prefetched) {
                self.prefetch(state);
            }
            if state
                .and_then(|state| self.get(state).or_else(|| self.read(state)))
                .is_none()
            {
                wants_pin = true;
                self.answers.push(Answer::Pinned(self.pins));
            }
            self.left.next();
        }
        self.pins += usize::from(wants_pin);
        wants_pin
    }

    /// Lets the cache misses of the next reads overlap.
    fn prefetch(&mut self, records: &dyn Records) {
        self.prefetched = self.left.end.min(self.left.start + PREFETCHED_COMMANDS);
        let hash_of = |command: &Command| {
            let (database, key) = match command.unwrapped() {
                (database, Command::Get(key)) => (database, key),
                (_, command) if command.is_write() => return None,
                (database, command) => (database, command.keys().next()?),
            };
            prefetch_hash(self.options.mode.home_of(database, key), key)
        };
        let (mut hashes, mut len) = ([0; PREFETCHED_COMMANDS], 0);
        for hash in self.commands[self.left.start..self.prefetched]
            .iter()
            .filter_map(hash_of)
        {
            hashes[len] = hash;
            len += 1;
        }
        records.prefetch_hashes(&hashes[..len]);
    }

    /// Answers the next command if it is a GET of a plain string or an absent key. Setting up a [`State`] would take longer
    /// than the read, and a quota always allows for one record.
    fn get(&mut self, records: &dyn Records) -> Option<()> {
        let (database, Command::Get(key)) = self.next()?.unwrapped() else {
            return None;
        };
        let ReadOptions { mode, time_ms, .. } = self.options;
        let mut place = InternalKey::EMPTY;
        let found = records.get(place.set(mode.home_of(database, key), key));
        match found.ok()? {
            None => self.add_read(Reply::Null, 0, 1),
            Some((value, meta))
                if meta.value_type == Type::String.stored(false)
                    && is_alive(meta.deadline_ms, time_ms) =>
            {
                self.add_read(Reply::Bulk(value), 1, 0);
            }
            Some(_) => return None,
        }
        Some(())
    }

    /// Answers the next command, if its reply is short and memory alone decides it.
    fn read(&mut self, records: &dyn Records) -> Option<()> {
        let ReadOptions {
            mode,
            time_ms,
            seed,
            streams,
        } = self.options;
        let seed = seed.wrapping_add(self.left.start as u64);
        let scope = Scope::of_short_read(mode, time_ms, seed, streams);
        let (reply, reads) = read_now(self.next()?, records, scope)?;
        self.add_read(reply, reads.hits, reads.misses);
        Some(())
    }

    #[inline]
    fn add_read(&mut self, reply: Reply, hits: u64, misses: u64) {
        self.reply_bytes += reply.logical_bytes();
        self.reads.hits += hits;
        self.reads.misses += misses;
        self.answers.push(Answer::Reply(reply));
    }
}

impl Scope {
    /// The scope of a read that entries wait for, and that ends early if it is not short.
    pub fn of_short_read(mode: Mode, now_ms: u64, seed: u64, streams: bool) -> Self {
        Self {
            paging: Paging::direct(streams),
            bounds: Bounds::of(Quota::Memory(MAX_READ_BYTES)),
            ..Self::at(mode, now_ms, seed)
        }
    }
}

/// Runs a read. `None` if it has to wait, has met an expired key, or if its reply is long or an error.
#[inline]
pub fn read_now(command: &Command, records: &dyn Records, scope: Scope) -> Option<(Reply, Reads)> {
    let mut changes = Changes::default();
    let mut state = State::new(records, &mut changes, scope);
    state.is_trial = true;
    let reply = apply(command, &mut state).ok()?;
    let is_decided = !state.reads.has_expired && state.pagers.is_empty() && !reply.is_error();
    is_decided.then_some((reply, state.reads))
}
