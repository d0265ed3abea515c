//! Turns applied entries into the replication stream, and queues it for each subscription.
//!
//! A *unit* is an entry, or the entries of an atomic batch. One with several commands is enclosed in MULTI and EXEC, and
//! none is queued before it is complete. Every unit starts and ends in database 0.

use std::mem::take;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use parking_lot::Mutex;

use super::deferred::{Deferred, Effect};
use super::subscription::{Backlog, Ended, Item};
use crate::archive::aof::encode;
use crate::archiver::clear::flushes_of;
use crate::command::{Commands, Placeholder};
use trilith_store::db::{Pin, Range};
use trilith_store::ranges::{AppliedEntry, Changes, RangeDb};
use trilith_store::{Result, Runtime, Storage};

const MULTI: &[u8] = b"*1\r\n$5\r\nMULTI\r\n";
const EXEC: &[u8] = b"*1\r\n$4\r\nEXEC\r\n";

/// A position in the replication stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StreamPosition {
    /// Grows when the last subscription ends, as entries are not recorded from then on.
    pub history: u64,
    /// The bytes before the position. Only those of the same history can be compared.
    pub offset: u64,
}

/// A position that may follow commands of unknown length.
#[derive(Clone)]
pub(super) struct Mark<S: Storage, R: Runtime> {
    /// The position without those commands.
    pub known: StreamPosition,
    unmeasured: Vec<Arc<Deferred<S, R>>>,
}

impl<S: Storage, R: Runtime> Mark<S, R> {
    pub async fn resolve(&mut self, db: &RangeDb<S, R, Commands>) -> Result<StreamPosition> {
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

/// See the module.
pub(in crate::archiver) struct Stream<S: Storage, R: Runtime> {
    /// Whether there is a subscription. It becomes true only between units.
    is_on: AtomicBool,
    state: Mutex<State<S, R>>,
}

struct State<S: Storage, R: Runtime> {
    backlogs: Vec<Arc<Backlog<S, R>>>,
    end: Mark<S, R>,
    gaps: u64,
    draft: Draft<S, R>,
}

/// Commands that are not queued yet: those of one step, or of one atomic batch.
struct Draft<S: Storage, R: Runtime> {
    items: Vec<Item<S, R>>,
    /// The commands after `items`.
    tail: Vec<u8>,
    is_in_multi: bool,
    /// Whether any of the items deletes a span of keys.
    deletes: bool,
    /// The state that has the values of the next entry's placeholders.
    values: Option<Pin<S, R>>,
}

impl<S: Storage, R: Runtime> Stream<S, R> {
    pub fn new() -> Self {
        let end = Mark {
            known: StreamPosition::default(),
            unmeasured: Vec::new(),
        };
        let state = State {
            backlogs: Vec::new(),
            end,
            gaps: 0,
            draft: Draft::new(),
        };
        Self {
            is_on: AtomicBool::new(false),
            state: Mutex::new(state),
        }
    }

    #[inline]
    pub fn is_on(&self) -> bool {
        self.is_on.load(Relaxed)
    }

    /// Starts to fill a backlog, from the position that is returned. The caller holds the right to apply.
    pub(super) fn attach(&self, backlog: Arc<Backlog<S, R>>) -> Mark<S, R> {
        let mut state = self.state.lock();
        state.backlogs.push(backlog);
        self.is_on.store(true, Relaxed);
        state.end.clone()
    }

    pub(super) fn end(&self) -> Mark<S, R> {
        let mut state = self.state.lock();
        state.end.add_measured();
        state.end.clone()
    }

    pub(super) fn gaps(&self) -> u64 {
        self.state.lock().gaps
    }

    /// Releases backlogs that have ended, and the pins of commands whose length has become known.
    pub(super) fn prune(&self) {
        self.update(|state| state.end.add_measured());
    }

    /// Ends all subscriptions, because keys change by no entry.
    pub fn gap(&self) {
        self.state.lock().gaps += 1;
        self.update(|state| {
            state
                .backlogs
                .iter()
                .for_each(|backlog| backlog.end(Ended::Gap))
        });
    }

    /// Opens the unit of the next entry with the removal of the keys that it does not name.
    pub fn before_clear(&self, db: &RangeDb<S, R, Commands>, changes: &Changes) {
        let pin = db.pin();
        self.update(|State { draft, .. }| {
            draft.begin_multi();
            if db.has_single_range() {
                return draft.tail.extend(flushes_of(changes));
            }
            draft.deletes = true;
            for (start, end) in changes.deleted_ranges() {
                draft.defer(&pin, Effect::Delete(Range::between(start, end)));
            }
        });
    }

    /// Keeps the state that has the values of the next entry's placeholders.
    pub fn before_placeholders(&self, pin: Pin<S, R>) {
        self.update(|state| state.draft.values = Some(pin));
    }

    /// Adds the entries of a step. Those of an atomic batch wait for [`Self::end_batch`].
    pub fn add(&self, entries: &[AppliedEntry], journal: &[u8], is_in_batch: bool) {
        self.update(|state| {
            for commands in entries.iter().filter_map(|entry| entry.commands.clone()) {
                state.draft.add(&journal[commands], is_in_batch);
            }
            if !is_in_batch {
                state.queue_draft();
            }
        });
    }

    /// Queues an atomic batch, after which the store may be empty.
    pub fn end_batch(&self, is_store_empty: bool) {
        self.update(|state| {
            if state.draft.deletes && is_store_empty {
                state.draft = Draft::new();
                encode::flush_all(&mut state.draft.tail);
            }
            state.draft.end_multi();
            state.queue_draft();
        });
    }

    /// Adds a unit that belongs to no entry.
    pub fn add_commands(&self, commands: &[u8]) {
        self.update(|state| {
            let mut draft = Draft::new();
            draft.add(commands, false);
            state.queue(draft);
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
            self.is_on.store(false, Relaxed);
            state.draft = Draft::new();
            state.end.unmeasured.clear();
            state.end.known.history += 1;
        }
    }
}

impl<S: Storage, R: Runtime> State<S, R> {
    fn queue_draft(&mut self) {
        let draft = std::mem::replace(&mut self.draft, Draft::new());
        self.queue(draft);
    }

    fn queue(&mut self, mut draft: Draft<S, R>) {
        draft.seal_tail();
        if draft.items.is_empty() {
            return;
        }
        for item in &draft.items {
            match item {
                Item::Commands(bytes) => self.end.known.offset += bytes.len() as u64,
                Item::Deferred(deferred) => self.end.unmeasured.push(Arc::clone(deferred)),
            }
        }
        for backlog in &self.backlogs {
            backlog.push(&draft.items);
        }
    }
}

impl<S: Storage, R: Runtime> Draft<S, R> {
    fn new() -> Self {
        Self {
            items: Vec::new(),
            tail: Vec::new(),
            is_in_multi: false,
            deletes: false,
            values: None,
        }
    }

    /// Adds the commands of an entry, and ends its unit unless that `continues`.
    fn add(&mut self, commands: &[u8], continues: bool) {
        if let Some((first, _)) = encode::commands_in(commands).next()
            && (continues || first.end < commands.len() || self.values.is_some())
        {
            self.begin_multi();
        }
        let mut done = 0;
        if let Some(pin) = self.values.take() {
            for (position, placeholder) in Placeholder::all_in(commands) {
                self.tail.extend_from_slice(&commands[done..position.start]);
                self.defer(&pin, Effect::Create(placeholder));
                done = position.end;
            }
        }
        self.tail.extend_from_slice(&commands[done..]);
        if !continues {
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
        let deferred = Deferred {
            pin: pin.clone(),
            effect,
            bytes: OnceLock::new(),
        };
        self.items.push(Item::Deferred(Arc::new(deferred)));
    }

    fn seal_tail(&mut self) {
        if !self.tail.is_empty() {
            // Without spare capacity, which the limit on a backlog would not count.
            let commands = take(&mut self.tail).into_boxed_slice();
            self.items.push(Item::Commands(Bytes::from(commands)));
        }
    }
}
