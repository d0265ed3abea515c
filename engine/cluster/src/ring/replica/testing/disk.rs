//! One replica's simulated storage: a log whose records are appended, then written, then synced, and a state that stays in
//! memory until it is flushed.
//!
//! The guarantees are the real store's: a process crash loses unwritten data, and a power loss loses unsynced data. A
//! reopened log is synced first.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;

use super::machine::State;
use crate::ring::effect::{HardState, Input, LogRequest, Record};
use crate::ring::entry::{Entry, EntryExt as _};
use crate::ring::ids::{Index, LogId, NodeId, RangeId, Term};
use crate::ring::membership::{Configuration, Member};
use crate::ring::message::SnapshotHeader;
use crate::ring::replica::RecoveredReplica;
use trilith_redis::command::Reply;
use trilith_store::ranges::LoggedEntries;

/// The point at which an append counts as durable, as set by `appendfsync`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::ring::replica) enum FsyncPolicy {
    /// Durable once synced.
    Always,
    /// Durable once written, unless the append requests a sync.
    EverySecond,
}

/// Entries written to the lost-writes file, and the last entry that the replica's and the leader's logs share.
pub(in crate::ring::replica) type LostEntries = (Vec<Arc<Entry>>, LogId);

#[derive(Clone, Debug, Default)]
struct LogImage {
    state: HardState,
    base: LogId,
    entries: VecDeque<Arc<Entry>>,
}

#[derive(Clone, Debug)]
enum LogItem {
    Append {
        append: u64,
        records: Vec<Record>,
        synced: bool,
    },
    Install {
        head: SnapshotHeader,
        state: HardState,
        parts: Vec<Bytes>,
    },
}

#[derive(Clone, Debug)]
enum StateTask {
    Apply(Vec<Arc<Entry>>),
    Digest(Index),
    /// A snapshot is about to replace the state. Later tasks run on the new state.
    Installing,
}

/// An in-memory model of a replica's log, state and snapshots.
#[derive(Clone, Debug)]
pub(in crate::ring::replica) struct Disk {
    me: Member,
    policy: FsyncPolicy,
    /// Breaks rule 13 by merging a snapshot into the existing state.
    merges_snapshots: bool,
    synced: LogImage,
    flushed: State,
    lost: Vec<LostEntries>,
    /// Unsynced items, of which the first `written` have been written.
    queue: VecDeque<LogItem>,
    written: usize,
    reported_durable: u64,
    state: State,
    tasks: VecDeque<StateTask>,
    snapshots: BTreeMap<u64, State>,
    /// The incoming snapshot: its id, the parts received so far, and whether it is complete.
    incoming: Option<(u64, Vec<Bytes>, bool)>,
    /// The entries that were applied since the process started or the state was replaced.
    retained: BTreeMap<Index, Arc<Entry>>,
    /// The entry that precedes `retained`.
    retained_base: LogId,
    responses: VecDeque<Input>,
    /// Detected misuses of the log or of snapshots.
    violations: Vec<String>,
}

impl LogImage {
    fn apply(&mut self, record: &Record) -> Result<(), String> {
        match record {
            Record::HardState(state) => self.state = *state,
            Record::Truncate(from) => self.truncate(*from),
            Record::Entry(entry) => {
                let position = entry.index.checked_sub(self.base.index + 1);
                let position = position.map_or(usize::MAX, |position| position as usize);
                if position > self.entries.len() {
                    return Err(format!("entry {} leaves a gap in the log", entry.id()));
                }
                if position == self.entries.len() {
                    self.entries.push_back(Arc::clone(entry));
                } else {
                    self.entries[position] = Arc::clone(entry);
                }
            }
        }
        Ok(())
    }

    fn truncate(&mut self, from: Index) {
        let len = from.saturating_sub(self.base.index + 1) as usize;
        self.entries.truncate(len);
    }
}

impl Disk {
    pub(super) fn new(
        me: Member,
        configuration: Configuration,
        policy: FsyncPolicy,
        merges_snapshots: bool,
    ) -> Self {
        let state = State::new(configuration);
        Self {
            me,
            policy,
            merges_snapshots,
            synced: LogImage::default(),
            flushed: state.clone(),
            lost: Vec::new(),
            queue: VecDeque::new(),
            written: 0,
            reported_durable: 0,
            state,
            tasks: VecDeque::new(),
            snapshots: BTreeMap::new(),
            incoming: None,
            retained: BTreeMap::new(),
            retained_base: LogId::default(),
            responses: VecDeque::new(),
            violations: Vec::new(),
        }
    }

    pub(super) fn me(&self) -> Member {
        self.me
    }

    pub fn state(&self) -> &State {
        &self.state
    }

    pub fn lost(&self) -> &[LostEntries] {
        &self.lost
    }

    pub(super) fn take_violations(&mut self) -> Vec<String> {
        std::mem::take(&mut self.violations)
    }

    /// Whether the synced hard state has this vote, or a later term.
    pub(super) fn has_voted(&self, term: Term, candidate: NodeId) -> bool {
        let state = self.synced.state;
        state.term > term || (state.term == term && state.vote == Some(candidate))
    }

    /// Whether the entry at `index` is as durable as `appendfsync` requires.
    pub(super) fn is_durable(&self, index: Index) -> bool {
        let synced = self.synced.base.index + self.synced.entries.len() as u64;
        let is_entry =
            |record: &Record| matches!(record, Record::Entry(entry) if entry.index == index);
        index <= synced
            || self.policy == FsyncPolicy::EverySecond
                && self.queue.iter().take(self.written).any(|item| match item {
                    LogItem::Append { records, .. } => records.iter().any(is_entry),
                    LogItem::Install { head, .. } => head.at.index >= index,
                })
    }

    pub(super) fn is_idle(&self) -> bool {
        self.queue.is_empty() && self.tasks.is_empty() && self.responses.is_empty()
    }

    pub(super) fn append(&mut self, append: u64, records: Vec<Record>, synced: bool) {
        self.queue.push_back(LogItem::Append {
            append,
            records,
            synced,
        });
    }

    pub(super) fn apply(&mut self, entries: Vec<Arc<Entry>>) {
        self.tasks.push_back(StateTask::Apply(entries));
    }

    pub(super) fn digest(&mut self, at: Index) {
        self.tasks.push_back(StateTask::Digest(at));
    }

    pub(super) fn corrupt_state(&mut self, mask: u64) {
        self.state.corrupt(mask);
    }

    pub(super) fn save_lost_writes(&mut self, entries: Vec<Arc<Entry>>, last_common: LogId) {
        self.lost.push((entries, last_common));
    }

    pub(super) fn snapshot_open(&mut self, id: u64) {
        let state = self.state.clone();
        let (at, time_ms) = (state.at, state.time_ms);
        self.snapshots.insert(id, state);
        self.responses
            .push_back(Input::SnapshotOpened { id, at, time_ms });
    }

    pub(super) fn snapshot_read(&mut self, id: u64, number: u64) {
        if let Some(state) = self.snapshots.get(&id) {
            let (bytes, last) = state.snapshot_part(number);
            let response = Input::SnapshotRead {
                id,
                number,
                bytes,
                last,
            };
            self.responses.push_back(response);
        }
    }

    pub(super) fn snapshot_close(&mut self, id: u64) {
        self.snapshots.remove(&id);
    }

    pub(super) fn read_log(&mut self, request: LogRequest, retains_log: bool) {
        let previous = match self.retained.get(&(request.from - 1)) {
            Some(entry) => entry.id(),
            None => self.retained_base,
        };
        let entries = self.retained.range(request.from..=request.upto).take(3);
        let entries: Vec<_> = entries.map(|(_, entry)| Arc::clone(entry)).collect();
        let is_available = previous.index + 1 == request.from && !entries.is_empty();
        let found = LoggedEntries {
            term_before: previous.term,
            entries,
        };
        let found = (is_available && (retains_log || request.ignores_scan_limit)).then_some(found);
        self.responses.push_back(Input::LogRead { request, found });
    }

    pub(super) fn store_part(&mut self, id: u64, number: u64, bytes: Bytes, last: bool) {
        let is_known = matches!(self.incoming, Some((known, ..)) if known == id);
        if number == 0 && !is_known {
            self.incoming = Some((id, Vec::new(), false));
        }
        let mut next = Some(0);
        if let Some((_, parts, is_complete)) = self.incoming.as_mut().filter(|parts| parts.0 == id)
        {
            if number == parts.len() as u64 {
                parts.push(bytes);
                *is_complete = last;
            }
            next = (!*is_complete).then_some(parts.len() as u64);
        }
        self.responses.push_back(Input::PartStored { id, next });
    }

    pub(super) fn discard_parts(&mut self) {
        self.incoming = None;
    }

    pub(super) fn install(&mut self, head: SnapshotHeader, state: HardState) {
        let (id, parts, is_complete) = self.incoming.take().unwrap_or_default();
        if id != head.id || !is_complete {
            let violation = format!("snapshot {} is installed without its parts", head.id);
            self.violations.push(violation);
        }
        self.queue
            .push_back(LogItem::Install { head, state, parts });
        self.tasks.push_back(StateTask::Installing);
    }

    /// Takes the next response to a snapshot effect or a log read.
    pub(super) fn next_response(&mut self) -> Option<Input> {
        self.responses.pop_front()
    }

    /// Runs the next task: applies a batch of entries, or computes a digest.
    pub(super) fn run_task(
        &mut self,
        mut on_apply: impl FnMut(&Entry, &State, Option<&Reply>),
    ) -> Option<Input> {
        // Like the driver, report an opened snapshot before applying more. If more were applied first, the leader could
        // discard the configuration at the snapshot's index.
        let is_opened = |response: &Input| matches!(response, Input::SnapshotOpened { .. });
        if self.responses.iter().any(is_opened) {
            return None;
        }
        let entries = match self.tasks.front()? {
            StateTask::Apply(entries) => entries.clone(),
            StateTask::Digest(at) => {
                let (at, digest) = (*at, self.state.digest());
                self.tasks.pop_front();
                return Some(Input::DigestComputed {
                    at,
                    digest,
                    next: Bytes::new(),
                });
            }
            StateTask::Installing => return None,
        };
        self.tasks.pop_front();
        let mut replies = Vec::new();
        for entry in &entries {
            if entry.index != self.state.at.index + 1 {
                let violation = format!("{} is applied after {}", entry.id(), self.state.at);
                self.violations.push(violation);
            }
            let reply = self.state.apply(entry);
            self.retained.insert(entry.index, Arc::clone(entry));
            on_apply(entry, &self.state, reply.as_ref());
            replies.extend(reply.map(|reply| (entry.index, reply)));
        }
        Some(Input::Applied {
            upto: self.state.at,
            replies,
        })
    }

    /// Writes the next log item, and reports the appends that this makes durable.
    pub(super) fn write(&mut self) -> Option<Input> {
        if self.written < self.queue.len() {
            self.written += 1;
        }

        let mut upto = 0;
        for item in self.queue.iter().take(self.written) {
            match item {
                LogItem::Append {
                    append,
                    synced: false,
                    ..
                } if self.policy == FsyncPolicy::EverySecond => {
                    upto = *append;
                }
                _ => break,
            }
        }
        self.report_durable(upto)
    }

    fn report_durable(&mut self, upto: u64) -> Option<Input> {
        (upto > self.reported_durable).then(|| {
            self.reported_durable = upto;
            Input::Persisted { append: upto }
        })
    }

    /// Syncs the written items, and installs the snapshots among them.
    pub(super) fn sync(&mut self) -> Vec<Input> {
        let mut responses = Vec::new();
        let mut upto = self.reported_durable;
        while self.written > 0 {
            self.written -= 1;
            match self.queue.pop_front() {
                Some(LogItem::Append {
                    append, records, ..
                }) => {
                    upto = append;
                    self.persist(&records);
                }
                Some(LogItem::Install { head, state, parts }) => {
                    responses.extend(self.report_durable(upto));
                    responses.push(Input::SnapshotInstalled { id: head.id });
                    self.replace_state(head, state, &parts);
                }
                None => break,
            }
        }
        responses.extend(self.report_durable(upto));
        responses
    }

    fn persist(&mut self, records: &[Record]) {
        for record in records {
            if let Err(violation) = self.synced.apply(record) {
                self.violations.push(violation);
            }
        }
    }

    fn replace_state(&mut self, head: SnapshotHeader, state: HardState, parts: &[Bytes]) {
        // Drop the tasks from before the snapshot, because it replaces the state.
        while let Some(task) = self.tasks.pop_front() {
            if matches!(task, StateTask::Installing) {
                break;
            }
        }
        self.state.install(parts.iter(), self.merges_snapshots);
        self.state.at = head.at;
        self.state.time_ms = head.time_ms;
        self.state.configuration = (head.config_index, head.configuration);
        (self.retained, self.retained_base) = (BTreeMap::new(), head.at);
        self.flushed = self.state.clone();
        self.synced = LogImage {
            state,
            base: head.at,
            entries: VecDeque::new(),
        };
    }

    /// Persists the applied state, and drops the applied entries from the log, except for the last `keep`.
    pub(super) fn flush(&mut self, keep: u64) -> Vec<Input> {
        let is_install = |item: &LogItem| matches!(item, LogItem::Install { .. });
        if self.queue.iter().any(is_install) {
            return Vec::new();
        }
        self.written = self.queue.len();
        let mut responses = self.sync();
        self.flushed = self.state.clone();
        let upto = self.flushed.at.index;
        while let Some(first) = self.synced.entries.front()
            && first.index.saturating_add(keep) <= upto
        {
            self.synced.base = first.id();
            self.synced.entries.pop_front();
        }
        responses.push(Input::Flushed { upto });
        responses
    }

    /// Simulates a process crash. Written items survive, as do up to `extra` unwritten ones.
    pub(super) fn kill(&mut self, extra: usize) {
        let surviving = (self.written + extra).min(self.queue.len());
        self.crash(surviving);
    }

    /// Simulates a power loss. Synced items survive, as do up to `extra` that were written but not synced.
    pub(super) fn lose_power(&mut self, extra: usize) {
        self.crash(extra.min(self.written));
        if self.policy == FsyncPolicy::EverySecond {
            self.synced.state.may_have_lost_entries = true;
        }
    }

    fn crash(&mut self, surviving: usize) {
        let mut queue = std::mem::take(&mut self.queue);
        queue.truncate(surviving);
        for item in queue {
            match item {
                LogItem::Append { records, .. } => self.persist(&records),
                LogItem::Install { .. } => break,
            }
        }
        self.written = 0;
        self.reported_durable = 0;
        self.state = self.flushed.clone();
        self.tasks.clear();
        self.snapshots.clear();
        if let Some((_, parts, is_complete)) = &mut self.incoming {
            // Only completed SSTables survive.
            parts.truncate(parts.len() / 2);
            *is_complete = false;
        }
        (self.retained, self.retained_base) = (BTreeMap::new(), self.state.at);
        self.responses.clear();
    }

    /// Returns the state that a restart recovers.
    pub(super) fn recover(&self, range: RangeId) -> RecoveredReplica {
        let entries = self.synced.entries.iter();
        let newer = entries
            .filter(|entry| entry.index > self.state.configuration.0)
            .filter_map(|entry| Some((entry.index, entry.configuration()?)));
        let applied = std::iter::once(self.state.configuration.clone());
        RecoveredReplica {
            range,
            me: self.me,
            state: self.synced.state,
            configurations: applied.chain(newer).collect(),
            applied: self.state.at,
            applied_time_ms: self.state.time_ms,
            base: self.synced.base,
            entries: self.synced.entries.iter().cloned().collect(),
        }
    }
}
