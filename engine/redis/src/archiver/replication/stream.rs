//! Turns applied entries into the replication stream, and queues it for each subscription.
//!
//! The commands of one entry, or of the entries of an atomic batch, form an *atomic group*. A group is queued only once it
//! is complete, enclosed in MULTI and EXEC if it has several commands. Every group starts and ends in database 0.

use std::mem::take;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use parking_lot::Mutex;

use super::deferred::{DeferredCommands, Effect};
use super::subscription::{Backlog, EndReason, Item};
use crate::archive::aof::encode;
use crate::archiver::clear::flush_commands;
use crate::command::{CommandMachine, Placeholder};
use trilith_store::db::{Pin, Range};
use trilith_store::ranges::{AppliedEntry, Changes, RangeDb};
use trilith_store::{Result, Runtime, Storage};

const MULTI: &[u8] = b"*1\r\n$5\r\nMULTI\r\n";
const EXEC: &[u8] = b"*1\r\n$4\r\nEXEC\r\n";

/// A position in the replication stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StreamPosition {
    /// Identifies the replication history. Incremented when the last subscription ends, because recording then stops.
    pub history: u64,
    /// The byte offset in the stream. Only offsets in the same history are comparable.
    pub offset: u64,
}

/// A stream position that may follow deferred commands of unknown length.
#[derive(Clone)]
pub(super) struct LazyPosition<S: Storage, R: Runtime> {
    /// The position, excluding deferred commands whose length is not known yet.
    pub known: StreamPosition,
    unmeasured: Vec<Arc<DeferredCommands<S, R>>>,
}

impl<S: Storage, R: Runtime> LazyPosition<S, R> {
    pub async fn resolve(&mut self, db: &RangeDb<S, R, CommandMachine>) -> Result<StreamPosition> {
        for deferred in &self.unmeasured {
            deferred.measure(db).await?;
        }
        self.add_measured();
        Ok(self.known)
    }

    fn add_measured(&mut self) {
        self.unmeasured.retain(|deferred| {
            let bytes = deferred.bytes.get();
            self.known.offset += bytes.unwrap_or(&0);
            bytes.is_none()
        });
    }
}

/// The producer side of the replication stream, which appends commands to every subscription's backlog.
pub(in crate::archiver) struct Stream<S: Storage, R: Runtime> {
    /// Whether any subscription exists. Becomes true only between entries, outside an atomic batch.
    is_active: AtomicBool,
    state: Mutex<State<S, R>>,
}

struct State<S: Storage, R: Runtime> {
    backlogs: Vec<Arc<Backlog<S, R>>>,
    end: LazyPosition<S, R>,
    gap_count: u64,
    staged: StagedCommands<S, R>,
}

/// Commands that are not queued yet: those of one apply batch or one atomic batch.
struct StagedCommands<S: Storage, R: Runtime> {
    items: Vec<Item<S, R>>,
    /// The commands after `items`.
    tail: Vec<u8>,
    is_in_multi: bool,
    has_span_deletes: bool,
    /// The pinned state that contains the values of the next entry's placeholders.
    placeholder_pin: Option<Pin<S, R>>,
}

impl<S: Storage, R: Runtime> Stream<S, R> {
    pub fn new() -> Self {
        let end = LazyPosition {
            known: StreamPosition::default(),
            unmeasured: Vec::new(),
        };
        let state = State {
            backlogs: Vec::new(),
            end,
            gap_count: 0,
            staged: StagedCommands::new(),
        };
        Self {
            is_active: AtomicBool::new(false),
            state: Mutex::new(state),
        }
    }

    #[inline]
    pub fn is_active(&self) -> bool {
        self.is_active.load(Relaxed)
    }

    /// Registers a backlog, and returns the position at which it starts. The caller must hold the apply lock.
    pub(super) fn attach(&self, backlog: Arc<Backlog<S, R>>) -> LazyPosition<S, R> {
        let mut state = self.state.lock();
        state.backlogs.push(backlog);
        self.is_active.store(true, Relaxed);
        state.end.clone()
    }

    pub(super) fn end(&self) -> LazyPosition<S, R> {
        let mut state = self.state.lock();
        state.end.add_measured();
        state.end.clone()
    }

    pub(super) fn gap_count(&self) -> u64 {
        self.state.lock().gap_count
    }

    /// Drops the backlogs that have ended, and the pins of deferred commands whose length is now known.
    pub(super) fn prune(&self) {
        self.update(|state| state.end.add_measured());
    }

    /// Ends all subscriptions, because keys are changing without a log entry.
    pub fn record_gap(&self) {
        self.state.lock().gap_count += 1;
        self.update(|state| {
            for backlog in &state.backlogs {
                backlog.end(EndReason::Gap);
            }
        });
    }

    /// Stages, ahead of the next entry's commands, the commands that remove the keys that the entry clears.
    pub fn before_clear(&self, db: &RangeDb<S, R, CommandMachine>, changes: &Changes) {
        let pin = db.pin();
        self.update(|State { staged, .. }| {
            staged.begin_multi();
            if db.has_single_range() {
                return staged.tail.extend(flush_commands(changes));
            }
            staged.has_span_deletes = true;
            for (start, end) in changes.deleted_ranges() {
                staged.defer(&pin, Effect::Delete(Range::between(start, end)));
            }
        });
    }

    /// Stores the pinned state that contains the values of the next entry's placeholders.
    pub fn before_placeholders(&self, pin: Pin<S, R>) {
        self.update(|state| state.staged.placeholder_pin = Some(pin));
    }

    /// Adds the entries of an apply batch. Entries of an atomic batch are staged until [`Self::end_batch`].
    pub fn add(&self, entries: &[AppliedEntry], journal: &[u8], is_in_batch: bool) {
        self.update(|state| {
            for commands in entries.iter().filter_map(|entry| entry.commands.clone()) {
                state.staged.add(&journal[commands], is_in_batch);
            }
            if !is_in_batch {
                state.queue_staged();
            }
        });
    }

    /// Queues an atomic batch. If it cleared keys and left the store empty, it is replaced by one FLUSHALL.
    pub fn end_batch(&self, is_store_empty: bool) {
        self.update(|state| {
            if state.staged.has_span_deletes && is_store_empty {
                state.staged = StagedCommands::new();
                encode::flush_all(&mut state.staged.tail);
            }
            state.staged.end_multi();
            state.queue_staged();
        });
    }

    /// Adds commands that do not come from a log entry, as one atomic group.
    pub fn add_commands(&self, commands: &[u8]) {
        self.update(|state| {
            let mut staged = StagedCommands::new();
            staged.add(commands, false);
            state.queue(staged);
        });
    }

    /// Runs `change` if there is a subscription, and ends the history if none is left afterwards.
    fn update(&self, change: impl FnOnce(&mut State<S, R>)) {
        let mut state = self.state.lock();
        if state.backlogs.is_empty() {
            return;
        }
        change(&mut state);
        state.backlogs.retain(|backlog| !backlog.has_ended());
        if state.backlogs.is_empty() {
            self.is_active.store(false, Relaxed);
            state.staged = StagedCommands::new();
            state.end.unmeasured.clear();
            state.end.known.history += 1;
        }
    }
}

impl<S: Storage, R: Runtime> State<S, R> {
    fn queue_staged(&mut self) {
        let staged = std::mem::replace(&mut self.staged, StagedCommands::new());
        self.queue(staged);
    }

    fn queue(&mut self, mut staged: StagedCommands<S, R>) {
        staged.seal_tail();
        if staged.items.is_empty() {
            return;
        }
        for item in &staged.items {
            match item {
                Item::Commands(bytes) => self.end.known.offset += bytes.len() as u64,
                Item::Deferred(deferred) => self.end.unmeasured.push(Arc::clone(deferred)),
            }
        }
        for backlog in &self.backlogs {
            backlog.push(&staged.items);
        }
    }
}

impl<S: Storage, R: Runtime> StagedCommands<S, R> {
    fn new() -> Self {
        Self {
            items: Vec::new(),
            tail: Vec::new(),
            is_in_multi: false,
            has_span_deletes: false,
            placeholder_pin: None,
        }
    }

    /// Adds an entry's commands, and ends the atomic group unless `is_in_batch`.
    fn add(&mut self, commands: &[u8], is_in_batch: bool) {
        if let Some((first, _)) = encode::commands_in(commands).next()
            && (is_in_batch || first.end < commands.len() || self.placeholder_pin.is_some())
        {
            self.begin_multi();
        }
        let mut copied = 0;
        if let Some(pin) = self.placeholder_pin.take() {
            for (span, placeholder) in Placeholder::find_all(commands) {
                self.tail.extend_from_slice(&commands[copied..span.start]);
                self.defer(&pin, Effect::Create(placeholder));
                copied = span.end;
            }
        }
        self.tail.extend_from_slice(&commands[copied..]);
        if !is_in_batch {
            self.end_multi();
        }
    }

    fn begin_multi(&mut self) {
        if !std::mem::replace(&mut self.is_in_multi, true) {
            self.tail.extend_from_slice(MULTI);
        }
    }

    fn end_multi(&mut self) {
        if take(&mut self.is_in_multi) {
            self.tail.extend_from_slice(EXEC);
        }
    }

    fn defer(&mut self, pin: &Pin<S, R>, effect: Effect) {
        self.seal_tail();
        let deferred = DeferredCommands {
            pin: pin.clone(),
            effect,
            bytes: OnceLock::new(),
        };
        self.items.push(Item::Deferred(Arc::new(deferred)));
    }

    fn seal_tail(&mut self) {
        if !self.tail.is_empty() {
            // Drop spare capacity, which the backlog limit would not account for.
            let commands = take(&mut self.tail).into_boxed_slice();
            self.items.push(Item::Commands(Bytes::from(commands)));
        }
    }
}
