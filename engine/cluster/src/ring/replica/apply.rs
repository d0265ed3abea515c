//! Requests that committed entries be applied, handles the results, and trims the log in memory.

use std::sync::Arc;

use super::Replica;
use crate::ring::effect::Effect;
use crate::ring::entry::Entry;
use crate::ring::ids::{Index, LogId};
use crate::ring::trace::Event;
use trilith_redis::command::Reply;

impl Replica {
    /// Emits the entries that are committed and locally durable, for the driver to apply.
    pub(super) fn apply(&mut self) {
        let upto = self.commit.min(self.local_durable_index());
        if upto <= self.applying || self.state.has_diverged {
            return;
        }
        let mut entries = self.log.slice(self.applying + 1, upto, usize::MAX);
        self.applying = upto;
        if let Some((at, span)) = self.take_due_scrub(upto) {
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

    pub(super) fn on_applied(&mut self, upto: LogId, replies: Vec<(Index, Reply)>) {
        if upto.index > self.applied.index {
            let before = std::mem::replace(&mut self.applied, upto);
            self.report_applied(before.index);
            if let Some(entry) = self.log.entry(upto.index) {
                self.applied_time_ms = entry.time_ms;
            }
            self.trace(|| Event::Applied { upto });
        }
        self.resolve_undecided(&replies);
        self.record_replies(replies);
        self.acknowledge();
        if self.is_leader() {
            self.report_drained();
            self.drive_handover();
            self.leave_when_drained();
        }
        let applied = self.applied.index;
        self.reads.on_applied(applied, &mut self.out);
        self.trim();
    }

    pub(super) fn on_flushed(&mut self, upto: Index) {
        self.flushed = self.flushed.max(upto);
        self.trim();
    }

    /// Evicts applied entries from memory, beyond those retained for lagging followers.
    pub(super) fn trim(&mut self) {
        if self.log.bytes() <= self.options.retained_bytes {
            return;
        }
        let mut upto = self.applied.index;
        if self.is_leader() {
            // Retain entries that a failover could still lose, so that they can be reported as lost writes (rule 10).
            upto = upto.min(self.failover_safe_index());
        }
        if self.log.bytes() <= self.options.max_uncommitted_bytes {
            upto = upto.min(self.first_at_risk_index.saturating_sub(1));
        }
        // Keep the entries that a snapshot's recipient needs next. If the log exceeds this size, they are read from the WAL
        // instead.
        if self.log.bytes() <= self.options.max_unapplied_bytes {
            upto = upto.min(self.snapshot_trim_limit().unwrap_or(Index::MAX));
        }
        self.log.shrink(self.options.retained_bytes, upto);
    }
}
