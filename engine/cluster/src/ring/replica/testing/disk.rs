//! One replica's storage: a log whose records are appended, then written, then synced, and a state that
//! is in memory until it is flushed.
//!
//! It promises what the real store does: a killed process loses what was not written, a machine that loses power what
//! was not synced. A log that is opened again is synced first.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;

use super::machine::State;
use crate::ring::effect::{HardState, Input, LogRequest, Record};
use crate::ring::entry::{Entry, EntryExt as _};
use crate::ring::ids::{Index, LogId, NodeId, RangeId, Term};
use crate::ring::membership::{Configuration, Member};
use crate::ring::message::SnapshotHead;
use crate::ring::replica::Recovered;
use trilith_redis::command::Reply;
use trilith_store::ranges::LoggedEntries;

/// When an append is durable, as `appendfsync` has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::ring::replica) enum Policy {
    /// Once it is synced.
    Always,
    /// Once it is written, unless the append asks to be synced.
    EverySecond,
}

/// Entries that were written to the lost-writes file, and the last that both logs have.
pub(in crate::ring::replica) type Lost = (Vec<Arc<Entry>>, LogId);

/// The contents of a log.
#[derive(Clone, Debug)]
struct Image {
    state: HardState,
    before: LogId,
    entries: VecDeque<Arc<Entry>>,
}

#[derive(Clone, Debug)]
enum Item {
    Append {
        append: u64,
        records: Vec<Record>,
        synced: bool,
    },
    Install {
        head: SnapshotHead,
        state: HardState,
        parts: Vec<Bytes>,
    },
}

#[derive(Clone, Debug)]
enum Work {
    Apply(Vec<Arc<Entry>>),
    Digest(Index),
    /// The state is about to be replaced: what follows is applied on the new one.
    Installing,
}

/// See the module.
#[derive(Clone, Debug)]
pub(in crate::ring::replica) struct Disk {
    me: Member,
    policy: Policy,
    /// Break rule 13: install a snapshot over what is there.
    merge: bool,
    synced: Image,
    flushed: State,
    lost: Vec<Lost>,
    /// Items that are not synced; the first `written` have been written.
    queue: VecDeque<Item>,
    written: usize,
    told: u64,
    state: State,
    work: VecDeque<Work>,
    snapshots: BTreeMap<u64, State>,
    /// The id of the incoming snapshot, its parts so far, and whether the last is among them.
    parts: Option<(u64, Vec<Bytes>, bool)>,
    /// The entries that were applied since the process started or the state was replaced.
    retained: BTreeMap<Index, Arc<Entry>>,
    /// The entry before those.
    retained_after: LogId,
    answers: VecDeque<Input>,
    /// Misuses of the log or of snapshots that were noticed.
    faults: Vec<String>,
}

impl Image {
    fn take(&mut self, record: &Record) -> Result<(), String> {
        match record {
            Record::HardState(state) => self.state = *state,
            Record::Truncate(from) => self.truncate(*from),
            Record::Entry(entry) => {
                let place = entry.index.checked_sub(self.before.index + 1);
                let place = place.map_or(usize::MAX, |place| place as usize);
                if place > self.entries.len() {
                    return Err(format!("entry {} leaves a gap in the log", entry.id()));
                }
                if place == self.entries.len() {
                    self.entries.push_back(Arc::clone(entry));
                } else {
                    self.entries[place] = Arc::clone(entry);
                }
            }
        }
        Ok(())
    }

    fn truncate(&mut self, from: Index) {
        let kept = from.saturating_sub(self.before.index + 1) as usize;
        self.entries.truncate(kept);
    }
}

impl Disk {
    pub(super) fn new(
        me: Member,
        configuration: Configuration,
        policy: Policy,
        merge: bool,
    ) -> Self {
        let state = State::new(configuration);
        Self {
            me,
            policy,
            merge,
            synced: Image {
                state: HardState::default(),
                before: LogId::default(),
                entries: VecDeque::new(),
            },
            flushed: state.clone(),
            lost: Vec::new(),
            queue: VecDeque::new(),
            written: 0,
            told: 0,
            state,
            work: VecDeque::new(),
            snapshots: BTreeMap::new(),
            parts: None,
            retained: BTreeMap::new(),
            retained_after: LogId::default(),
            answers: VecDeque::new(),
            faults: Vec::new(),
        }
    }

    pub(super) fn me(&self) -> Member {
        self.me
    }

    pub(in crate::ring::replica) fn state(&self) -> &State {
        &self.state
    }

    pub(in crate::ring::replica) fn lost(&self) -> &[Lost] {
        &self.lost
    }

    pub(super) fn take_faults(&mut self) -> Vec<String> {
        std::mem::take(&mut self.faults)
    }

    /// Whether the synced log has this vote.
    pub(super) fn has_voted(&self, term: Term, candidate: NodeId) -> bool {
        let state = self.synced.state;
        state.term > term || (state.term == term && state.vote == Some(candidate))
    }

    /// Whether the entry at an index is stored, as durably as `appendfsync` asks for.
    pub(super) fn stores(&self, index: Index) -> bool {
        let synced = self.synced.before.index + self.synced.entries.len() as u64;
        let holds =
            |record: &Record| matches!(record, Record::Entry(entry) if entry.index == index);
        index <= synced
            || self.policy == Policy::EverySecond
                && self.queue.iter().take(self.written).any(|item| match item {
                    Item::Append { records, .. } => records.iter().any(holds),
                    Item::Install { head, .. } => head.at.index >= index,
                })
    }

    /// Whether nothing is under way.
    pub(super) fn is_idle(&self) -> bool {
        self.queue.is_empty() && self.work.is_empty() && self.answers.is_empty()
    }

    pub(super) fn append(&mut self, append: u64, records: Vec<Record>, synced: bool) {
        self.queue.push_back(Item::Append {
            append,
            records,
            synced,
        });
    }

    pub(super) fn apply(&mut self, entries: Vec<Arc<Entry>>) {
        self.work.push_back(Work::Apply(entries));
    }

    pub(super) fn digest(&mut self, at: Index) {
        self.work.push_back(Work::Digest(at));
    }

    /// Corrupts the applied state.
    pub(super) fn rot(&mut self, way: u64) {
        self.state.rot(way);
    }

    pub(super) fn write_lost(&mut self, entries: Vec<Arc<Entry>>, behind: LogId) {
        self.lost.push((entries, behind));
    }

    pub(super) fn snapshot_open(&mut self, id: u64) {
        let state = self.state.clone();
        let (at, time_ms) = (state.at, state.time_ms);
        self.snapshots.insert(id, state);
        self.answers
            .push_back(Input::SnapshotOpened { id, at, time_ms });
    }

    pub(super) fn snapshot_read(&mut self, id: u64, number: u64) {
        if let Some(state) = self.snapshots.get(&id) {
            let (bytes, last) = state.part(number);
            let answer = Input::SnapshotRead {
                id,
                number,
                bytes,
                last,
            };
            self.answers.push_back(answer);
        }
    }

    pub(super) fn snapshot_close(&mut self, id: u64) {
        self.snapshots.remove(&id);
    }

    pub(super) fn read_log(&mut self, request: LogRequest, retains_log: bool) {
        let before = match self.retained.get(&(request.from - 1)) {
            Some(entry) => entry.id(),
            None => self.retained_after,
        };
        let entries = self.retained.range(request.from..=request.upto).take(3);
        let entries: Vec<_> = entries.map(|(_, entry)| Arc::clone(entry)).collect();
        let is_there = before.index + 1 == request.from && !entries.is_empty();
        let found = (is_there && (retains_log || request.is_required)).then_some(LoggedEntries {
            term_before: before.term,
            entries,
        });
        self.answers.push_back(Input::LogRead { request, found });
    }

    pub(super) fn chunk_store(&mut self, id: u64, number: u64, bytes: Bytes, last: bool) {
        if number == 0 && self.parts.as_ref().is_none_or(|parts| parts.0 != id) {
            self.parts = Some((id, Vec::new(), false));
        }
        let mut next = Some(0);
        if let Some((_, parts, is_complete)) = self.parts.as_mut().filter(|parts| parts.0 == id) {
            if number == parts.len() as u64 {
                parts.push(bytes);
                *is_complete = last;
            }
            next = (!*is_complete).then_some(parts.len() as u64);
        }
        self.answers.push_back(Input::ChunkStored { id, next });
    }

    pub(super) fn discard_chunks(&mut self) {
        self.parts = None;
    }

    pub(super) fn install(&mut self, head: SnapshotHead, state: HardState) {
        let (id, parts, is_complete) = self.parts.take().unwrap_or_default();
        if id != head.id || !is_complete {
            let fault = format!("snapshot {} is installed without its parts", head.id);
            self.faults.push(fault);
        }
        self.queue.push_back(Item::Install { head, state, parts });
        self.work.push_back(Work::Installing);
    }

    /// The next answer to an effect on a snapshot.
    pub(super) fn answer(&mut self) -> Option<Input> {
        self.answers.pop_front()
    }

    /// Applies the next batch.
    pub(super) fn work(
        &mut self,
        mut applied: impl FnMut(&Entry, &State, Option<&Reply>),
    ) -> Option<Input> {
        // Like a driver, it reports a snapshot before it applies more. The leader could otherwise forget the
        // configuration at the snapshot's index.
        let is_opened = |answer: &Input| matches!(answer, Input::SnapshotOpened { .. });
        if self.answers.iter().any(is_opened) {
            return None;
        }
        let entries = match self.work.front()? {
            Work::Apply(entries) => entries.clone(),
            Work::Digest(at) => {
                let (at, digest) = (*at, self.state.digest());
                self.work.pop_front();
                return Some(Input::Digested {
                    at,
                    digest,
                    next: Bytes::new(),
                });
            }
            Work::Installing => return None,
        };
        self.work.pop_front();
        let mut replies = Vec::new();
        for entry in &entries {
            if entry.index != self.state.at.index + 1 {
                let fault = format!("{} is applied behind {}", entry.id(), self.state.at);
                self.faults.push(fault);
            }
            let reply = self.state.apply(entry);
            self.retained.insert(entry.index, Arc::clone(entry));
            applied(entry, &self.state, reply.as_ref());
            replies.extend(reply.map(|reply| (entry.index, reply)));
        }
        Some(Input::Applied {
            upto: self.state.at,
            replies,
        })
    }

    /// Writes the next item of the log; reports the appends that are durable by that.
    pub(super) fn write(&mut self) -> Option<Input> {
        if self.written < self.queue.len() {
            self.written += 1;
        }
        self.settled()
    }

    fn settled(&mut self) -> Option<Input> {
        let mut upto = 0;
        for item in self.queue.iter().take(self.written) {
            match item {
                Item::Append {
                    append,
                    synced: false,
                    ..
                } if self.policy == Policy::EverySecond => {
                    upto = *append;
                }
                _ => break,
            }
        }
        self.tell(upto)
    }

    fn tell(&mut self, upto: u64) -> Option<Input> {
        (upto > self.told).then(|| {
            self.told = upto;
            Input::Settled { append: upto }
        })
    }

    /// Syncs what has been written, and installs the snapshots among it.
    pub(super) fn sync(&mut self) -> Vec<Input> {
        let mut answers = Vec::new();
        let mut upto = self.told;
        while self.written > 0 {
            self.written -= 1;
            match self.queue.pop_front() {
                Some(Item::Append {
                    append, records, ..
                }) => {
                    upto = append;
                    self.keep(&records);
                }
                Some(Item::Install { head, state, parts }) => {
                    answers.extend(self.tell(upto));
                    answers.push(Input::SnapshotInstalled { id: head.id });
                    self.replace(head, state, &parts);
                }
                None => break,
            }
        }
        answers.extend(self.tell(upto));
        answers
    }

    fn keep(&mut self, records: &[Record]) {
        for record in records {
            if let Err(fault) = self.synced.take(record) {
                self.faults.push(fault);
            }
        }
    }

    fn replace(&mut self, head: SnapshotHead, state: HardState, parts: &[Bytes]) {
        // Work from before the snapshot is dropped, as the state is replaced.
        while let Some(work) = self.work.pop_front() {
            if matches!(work, Work::Installing) {
                break;
            }
        }
        self.state.install(parts.iter(), self.merge);
        self.state.at = head.at;
        self.state.time_ms = head.time_ms;
        self.state.configuration = (head.configured_at, head.configuration);
        (self.retained, self.retained_after) = (BTreeMap::new(), head.at);
        self.flushed = self.state.clone();
        self.synced = Image {
            state,
            before: head.at,
            entries: VecDeque::new(),
        };
    }

    /// Writes the applied state into the store's own files; drops the log up to there, except for the last `keep`
    /// entries.
    pub(super) fn flush(&mut self, keep: u64) -> Vec<Input> {
        if self
            .queue
            .iter()
            .any(|item| matches!(item, Item::Install { .. }))
        {
            return Vec::new();
        }
        self.written = self.queue.len();
        let mut answers = self.sync();
        self.flushed = self.state.clone();
        let upto = self.flushed.at.index;
        while let Some(first) = self.synced.entries.front()
            && first.index.saturating_add(keep) <= upto
        {
            self.synced.before = first.id();
            self.synced.entries.pop_front();
        }
        answers.push(Input::Flushed { upto });
        answers
    }

    /// Ends the process: written items stay, and `more` of those that were about to be written.
    pub(super) fn kill(&mut self, more: usize) {
        let kept = (self.written + more).min(self.queue.len());
        self.cut(kept);
    }

    /// Ends the machine: synced items stay, and `more` of those that were about to be synced.
    pub(super) fn lose_power(&mut self, more: usize) {
        self.cut(more.min(self.written));
        if self.policy == Policy::EverySecond {
            self.synced.state.amnesiac = true;
        }
    }

    fn cut(&mut self, kept: usize) {
        let mut queue = std::mem::take(&mut self.queue);
        queue.truncate(kept);
        for item in queue {
            match item {
                Item::Append { records, .. } => self.keep(&records),
                Item::Install { .. } => break,
            }
        }
        self.written = 0;
        self.told = 0;
        self.state = self.flushed.clone();
        self.work.clear();
        self.snapshots.clear();
        if let Some((_, parts, is_complete)) = &mut self.parts {
            // Only full tables survive.
            parts.truncate(parts.len() / 2);
            *is_complete = false;
        }
        (self.retained, self.retained_after) = (BTreeMap::new(), self.state.at);
        self.answers.clear();
    }

    /// What a restart finds.
    pub(super) fn recover(&self, range: RangeId) -> Recovered {
        let newer = self
            .synced
            .entries
            .iter()
            .filter(|entry| entry.index > self.state.configuration.0)
            .filter_map(|entry| Some((entry.index, entry.configuration()?)));
        let known = std::iter::once(self.state.configuration.clone());
        Recovered {
            range,
            me: self.me,
            state: self.synced.state,
            configurations: known.chain(newer).collect(),
            applied: self.state.at,
            applied_time_ms: self.state.time_ms,
            before: self.synced.before,
            entries: self.synced.entries.iter().cloned().collect(),
        }
    }
}
