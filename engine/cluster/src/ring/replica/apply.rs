//! Requests that committed entries be applied, handles the results, and trims the log in memory.

use std::sync::Arc;

use super::{Mutation, Replica};
use crate::ring::effect::Effect;
use crate::ring::entry::Entry;
use crate::ring::ids::{Index, LogId};
use crate::ring::trace::Event;
use trilith_redis::command::Reply;

impl Replica {
    /// Hands out the entries that are committed and stored here, to be applied.
    pub(super) fn apply(&mut self) {
        let stored = if self.breaks(Mutation::CountUnsynced) {
            self.log.last().index
        } else {
            self.appends.stored()
        };
        let upto = self.commit.min(stored);
        if upto <= self.applying || self.state.void {
            return;
        }
        let mut entries = self.log.slice(self.applying + 1, upto, usize::MAX);
        self.applying = upto;
        if let Some((at, span)) = self.scrubs_at(upto) {
            let rest = entries.split_off(entries.partition_point(|entry| entry.index <= at));
            self.request_apply(entries);
            self.out.push(Effect::Digest { at, span });
            entries = rest;
        }
        self.request_apply(entries);
    }

    fn request_apply(&mut self, entries: Vec<Arc<Entry>>) {
        if !entries.is_empty() {
            self.out.push(Effect::Apply(entries));
        }
    }

    pub(super) fn note_applied(&mut self, upto: LogId, replies: Vec<(Index, Reply)>) {
        if upto.index > self.applied.index {
            let before = std::mem::replace(&mut self.applied, upto);
            self.report_applied(before.index);
            if let Some(entry) = self.log.entry(upto.index) {
                self.applied_time_ms = entry.time_ms;
            }
            self.trace(|| Event::Applied { upto });
        }
        self.decide(&replies);
        self.note_replies(replies);
        self.acknowledge();
        if self.is_leader() {
            self.report_drained();
            self.drive_handover();
            self.leave_when_done();
        }
        let applied = self.applied.index;
        self.reads.applied(applied, &mut self.out);
        self.trim();
    }

    pub(super) fn note_flushed(&mut self, upto: Index) {
        self.flushed = self.flushed.max(upto);
        self.trim();
    }

    /// Forgets applied entries, beyond what is kept for followers that lag.
    pub(super) fn trim(&mut self) {
        if self.log.bytes() <= self.options.keep_bytes {
            return;
        }
        let mut upto = self.applied.index;
        if self.is_leader() {
            // Entries that may still be lost have to be named then (rule 10).
            upto = upto.min(self.secured());
        }
        if self.log.bytes() <= self.options.uncommitted_bytes {
            upto = upto.min(self.unsecured_from.saturating_sub(1));
        }
        // Beyond this, what follows a snapshot is read from the store's log.
        if self.log.bytes() <= self.options.unapplied_bytes {
            upto = upto.min(self.restored_upto().unwrap_or(Index::MAX));
        }
        self.log.shrink(self.options.keep_bytes, upto);
    }
}
