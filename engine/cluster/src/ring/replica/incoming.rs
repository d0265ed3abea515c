//! The follower's side of a snapshot: storing its parts in order, and installing it (rules 10, 13).

use bytes::Bytes;

use super::log::term_by;
use super::snapshots::WINDOW;
use super::{RangeLog, Replica};
use crate::ring::effect::{Effect, HardState};
use crate::ring::ids::{Index, LogId};
use crate::ring::membership::Member;
use crate::ring::message::{Body, Chunk, SnapshotHead};
use crate::ring::trace::Event;
use trilith_store::sorted::SortedMap;

/// A snapshot that is being received.
pub(super) struct Incoming {
    head: SnapshotHead,
    /// The part that the store needs next. A guess until it has answered: it may have parts from before a restart.
    next: u64,
    /// Parts that wait for their turn, and whether each is the last.
    waiting: SortedMap<u64, (Bytes, bool)>,
    /// Whether the entries that it loses were named.
    has_named: bool,
    pub is_installing: bool,
}

/// Whether the store has parts of a snapshot.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Chunks {
    None,
    Stored,
    /// It is storing one, and gets no other order about them until it has answered.
    Storing,
}

impl Replica {
    /// Records that the store has parts of a snapshot from before a restart.
    pub fn note_stored_chunks(&mut self) {
        self.chunks = Chunks::Stored;
    }

    /// Drops the parts of a snapshot that is no longer needed.
    pub(super) fn discard_chunks(&mut self) {
        self.following.incoming = None;
        if self.chunks == Chunks::Stored {
            self.chunks = Chunks::None;
            self.out.push(Effect::DiscardChunks);
        }
    }

    pub(super) fn take_chunk(&mut self, from: Member, chunk: Chunk) {
        if self.is_leader() {
            return;
        }
        self.follow(from);
        self.following.leader_commit = self.following.leader_commit.max(chunk.head.at.index);
        if self.is_read_only {
            let report = self.report(0, None);
            return self.tell_leader(Body::Report(report));
        }
        if self.was_taken_back(&chunk) {
            self.diverge(LogId::default(), self.log.before().index + 1);
        }
        let at = chunk.head.at;
        if !self.state.void && self.has(at, &chunk) {
            self.following.verified = self.following.verified.max(at.index);
            self.commit_upto(at.index);
            return self.report_stored_now();
        }
        self.queue_chunk(chunk);
        self.store_next_chunk();
    }

    fn queue_chunk(&mut self, chunk: Chunk) {
        let (id, number) = (chunk.head.id, chunk.number);
        let known = self
            .following
            .incoming
            .take()
            .filter(|known| known.head.id == id);
        let mut incoming = known.unwrap_or_else(|| Incoming {
            head: chunk.head.clone(),
            next: if number < WINDOW { 0 } else { number },
            waiting: SortedMap::new(),
            has_named: false,
            is_installing: false,
        });
        if number == 0 && !std::mem::replace(&mut incoming.has_named, true) {
            self.name_what_a_snapshot_loses(&chunk);
        }
        let next = incoming.next;
        if number.checked_sub(next).is_some_and(|ahead| ahead < WINDOW) {
            incoming.waiting.insert(number, (chunk.bytes, chunk.last));
        }
        self.following.incoming = Some(incoming);
        if number != next && self.chunks != Chunks::Storing {
            self.tell_leader(Body::ChunkStored { id, next });
        }
    }

    fn store_next_chunk(&mut self) {
        if self.chunks != Chunks::Storing
            && let Some(incoming) = &mut self.following.incoming
            && let Some((bytes, last)) = incoming.waiting.remove(&incoming.next)
        {
            self.chunks = Chunks::Storing;
            self.out.push(Effect::ChunkStore {
                id: incoming.head.id,
                number: incoming.next,
                bytes,
                last,
            });
        }
    }

    /// Whether the leader's log has another entry where this replica has applied a committed one. Only the crash of
    /// enough machines undoes a commit; after that the leader may have too few entries to show it otherwise.
    fn was_taken_back(&self, chunk: &Chunk) -> bool {
        let theirs = term_by(&chunk.terms, self.applied.index);
        !self.state.void
            && self.log.configuration().writes_survive()
            && theirs.is_some_and(|term| term != self.applied.term)
    }

    /// Whether this replica already has everything in a snapshot.
    fn has(&self, at: LogId, chunk: &Chunk) -> bool {
        if self.log.configuration().writes_survive() {
            // Applied entries are committed, so they are the leader's.
            return at.index <= self.applied.index || self.log.term_at(at.index) == Some(at.term);
        }
        let agrees = self
            .log
            .common_with(&chunk.terms, Index::MAX)
            .is_some_and(|common| common.index >= self.applied.index.min(at.index));
        agrees && self.log.term_at(at.index) == Some(at.term)
    }

    /// Names the entries that a snapshot skips, where acknowledged writes may be lost (rule 10).
    fn name_what_a_snapshot_loses(&mut self, chunk: &Chunk) {
        if self.log.configuration().writes_survive() || self.state.void {
            return;
        }
        let behind = self
            .log
            .common_with(&chunk.terms, Index::MAX)
            .unwrap_or_default();
        let lost = self.log.slice(
            behind.index.max(self.log.before().index) + 1,
            self.log.last().index,
            usize::MAX,
        );
        self.write_lost(lost, behind);
    }

    pub(super) fn chunk_stored(&mut self, id: u64, next: Option<u64>) {
        self.chunks = Chunks::Stored;
        let incoming = self.following.incoming.as_mut();
        match (incoming.filter(|incoming| incoming.head.id == id), next) {
            (Some(incoming), Some(next)) => {
                incoming.next = next;
                let is_in_window = |number: &u64| (next..next + WINDOW).contains(number);
                incoming.waiting.retain(|number, _| is_in_window(number));
                self.tell_leader(Body::ChunkStored { id, next });
            }
            (Some(incoming), None) => {
                incoming.is_installing = true;
                let head = incoming.head.clone();
                let state = HardState {
                    void: false,
                    ..self.state
                };
                self.emit_records();
                return self.out.push(Effect::SnapshotInstall { head, state });
            }
            (None, _) => {}
        }
        self.store_next_chunk();
    }

    pub(super) fn snapshot_installed(&mut self, id: u64) {
        let Some(incoming) = self
            .following
            .incoming
            .take_if(|incoming| incoming.head.id == id)
        else {
            return;
        };
        let SnapshotHead {
            at,
            time_ms,
            configuration,
            configured_at,
            ..
        } = incoming.head;
        self.chunks = Chunks::None;
        self.give_up_undecided();
        self.log = RangeLog::new(at, time_ms, vec![(configured_at, configuration)]);
        // The clock may have stepped back in the entries that the snapshot replaces.
        self.clock = None;
        self.appends.replace(at.index);
        self.unsecured_from = Index::MAX;
        self.state.void = false;
        self.commit = at.index;
        self.applying = at.index;
        self.applied = at;
        self.applied_time_ms = time_ms;
        self.flushed = at.index;
        self.following.verified = at.index;
        self.following.owes_report = false;
        self.trace(|| Event::SnapshotInstalled { at });
        self.configuration_changed();
        self.remember();
        self.report_stored_now();
        // Answers that came during the installation were dropped.
        self.ask_again();
    }
}
