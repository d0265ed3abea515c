//! The follower's side of a snapshot transfer: stores the parts in order, and installs the snapshot (rules 10, 13).

use bytes::Bytes;

use super::log::term_at_index;
use super::snapshots::MAX_INFLIGHT_PARTS;
use super::{MemoryLog, Replica};
use crate::ring::effect::{Effect, HardState};
use crate::ring::ids::{Index, LogId};
use crate::ring::membership::Member;
use crate::ring::message::{Body, SnapshotHeader, SnapshotPart};
use crate::ring::trace::Event;
use trilith_store::sorted::SortedMap;

/// A snapshot that is being received.
pub(super) struct IncomingSnapshot {
    head: SnapshotHeader,
    /// The snapshot part that the store needs next. This is an estimate until the store has responded, because the store may
    /// have parts from before a restart.
    next: u64,
    /// The received snapshot parts that are not stored yet, by number, each with whether it is the last.
    buffered_parts: SortedMap<u64, (Bytes, bool)>,
    /// Whether the entries that the snapshot discards have been recorded as lost writes.
    has_recorded_losses: bool,
    pub is_installing: bool,
}

/// Whether the store has parts of a snapshot.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum PartialSnapshotState {
    None,
    Stored,
    /// A snapshot part is being written. No other snapshot effect is emitted until that completes.
    Storing,
}

impl Replica {
    /// Records that the store has snapshot parts from before a restart.
    pub fn mark_partial_snapshot(&mut self) {
        self.partial_snapshot_state = PartialSnapshotState::Stored;
    }

    /// Drops the parts of a snapshot that is no longer needed.
    pub(super) fn discard_parts(&mut self) {
        self.follower_state.incoming = None;
        if self.partial_snapshot_state == PartialSnapshotState::Stored {
            self.partial_snapshot_state = PartialSnapshotState::None;
            self.out.push(Effect::DiscardSnapshotParts);
        }
    }

    pub(super) fn handle_snapshot_part(&mut self, from: Member, part: SnapshotPart) {
        if self.is_leader() {
            return;
        }
        self.follow(from);
        self.follower_state.leader_commit =
            self.follower_state.leader_commit.max(part.head.at.index);
        if self.is_read_only {
            let report = self.build_report(0, None);
            return self.send_to_leader(Body::Report(report));
        }
        if self.is_applied_entry_lost(&part) {
            self.mark_diverged(LogId::default(), self.log.base().index + 1);
        }
        let at = part.head.at;
        if !self.state.has_diverged && self.covers_snapshot(at, &part) {
            self.follower_state.matched = self.follower_state.matched.max(at.index);
            self.commit_upto(at.index);
            return self.report_stored_now();
        }
        self.queue_part(part);
        self.store_next_part();
    }

    fn queue_part(&mut self, part: SnapshotPart) {
        let (id, number) = (part.head.id, part.number);
        let existing = self.follower_state.incoming.take();
        let existing = existing.filter(|existing| existing.head.id == id);
        let is_in_first_window = number < MAX_INFLIGHT_PARTS;
        let mut incoming = existing.unwrap_or_else(|| IncomingSnapshot {
            head: part.head.clone(),
            next: if is_in_first_window { 0 } else { number },
            buffered_parts: SortedMap::new(),
            has_recorded_losses: false,
            is_installing: false,
        });
        if number == 0 && !std::mem::replace(&mut incoming.has_recorded_losses, true) {
            self.record_snapshot_losses(&part);
        }
        let next = incoming.next;
        if number >= next && number - next < MAX_INFLIGHT_PARTS {
            incoming
                .buffered_parts
                .insert(number, (part.bytes, part.last));
        }
        self.follower_state.incoming = Some(incoming);
        if number != next && self.partial_snapshot_state != PartialSnapshotState::Storing {
            self.send_to_leader(Body::PartStored { id, next });
        }
    }

    fn store_next_part(&mut self) {
        if self.partial_snapshot_state != PartialSnapshotState::Storing
            && let Some(incoming) = &mut self.follower_state.incoming
            && let Some((bytes, last)) = incoming.buffered_parts.remove(&incoming.next)
        {
            self.partial_snapshot_state = PartialSnapshotState::Storing;
            self.out.push(Effect::StoreSnapshotPart {
                id: incoming.head.id,
                number: incoming.next,
                bytes,
                last,
            });
        }
    }

    /// Whether the leader's log conflicts with a committed entry that this replica has applied. A commit is undone only if
    /// enough machines crash. The leader's log may then be too short for an append to reveal the conflict.
    fn is_applied_entry_lost(&self, part: &SnapshotPart) -> bool {
        let leader_term = term_at_index(&part.terms, self.applied.index);
        !self.state.has_diverged
            && self.log.configuration().writes_survive_failover()
            && leader_term.is_some_and(|term| term != self.applied.term)
    }

    /// Whether this replica already has everything in a snapshot.
    fn covers_snapshot(&self, at: LogId, part: &SnapshotPart) -> bool {
        if self.log.configuration().writes_survive_failover() {
            // Applied entries are committed, so they match the leader's log.
            return at.index <= self.applied.index || self.log.term_at(at.index) == Some(at.term);
        }
        let common = self.log.last_common(&part.terms, Index::MAX);
        let agrees = common.is_some_and(|common| common.index >= self.applied.index.min(at.index));
        agrees && self.log.term_at(at.index) == Some(at.term)
    }

    /// If the quorums allow lost writes (W + E <= N), records the local entries that a snapshot discards as lost (rule 10).
    fn record_snapshot_losses(&mut self, part: &SnapshotPart) {
        if self.log.configuration().writes_survive_failover() || self.state.has_diverged {
            return;
        }
        let last_common = self.log.last_common(&part.terms, Index::MAX);
        let last_common = last_common.unwrap_or_default();
        let lost = self.entries_from(last_common.index.max(self.log.base().index) + 1);
        self.record_lost_writes(lost, last_common);
    }

    pub(super) fn on_part_stored(&mut self, id: u64, next: Option<u64>) {
        self.partial_snapshot_state = PartialSnapshotState::Stored;
        let incoming = self.follower_state.incoming.as_mut();
        match (incoming.filter(|incoming| incoming.head.id == id), next) {
            (Some(incoming), Some(next)) => {
                incoming.next = next;
                let is_in_window =
                    |number: &u64| (next..next + MAX_INFLIGHT_PARTS).contains(number);
                incoming
                    .buffered_parts
                    .retain(|number, _| is_in_window(number));
                self.send_to_leader(Body::PartStored { id, next });
            }
            (Some(incoming), None) => {
                incoming.is_installing = true;
                let head = incoming.head.clone();
                let state = HardState {
                    has_diverged: false,
                    ..self.state
                };
                self.emit_records();
                return self.out.push(Effect::SnapshotInstall { head, state });
            }
            (None, _) => {}
        }
        self.store_next_part();
    }

    pub(super) fn on_snapshot_installed(&mut self, id: u64) {
        let incoming = &mut self.follower_state.incoming;
        let Some(incoming) = incoming.take_if(|incoming| incoming.head.id == id) else {
            return;
        };
        let SnapshotHeader {
            at,
            time_ms,
            configuration,
            config_index,
            ..
        } = incoming.head;
        self.partial_snapshot_state = PartialSnapshotState::None;
        self.abandon_undecided();
        self.log = MemoryLog::new(at, time_ms, vec![(config_index, configuration)]);
        // The clock may have stepped back in the entries that the snapshot replaces.
        self.clock = None;
        self.appends.reset(at.index);
        self.first_at_risk_index = Index::MAX;
        self.state.has_diverged = false;
        self.commit = at.index;
        self.applying = at.index;
        self.applied = at;
        self.applied_time_ms = time_ms;
        self.flushed = at.index;
        self.follower_state.matched = at.index;
        self.follower_state.needs_report = false;
        self.trace(|| Event::SnapshotInstalled { at });
        self.configuration_changed();
        self.maybe_clear_lossy();
        self.report_stored_now();
        // Read index responses that arrived during the installation were dropped.
        self.resend_read_requests();
    }
}
