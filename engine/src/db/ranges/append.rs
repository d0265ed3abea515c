//! Logs the operations that ranges ask for.
//!
//! While the log is being repaired, log operations are recorded in memory only; they become durable with the log that
//! takes the place of the one that failed.

use std::sync::atomic::Ordering::Relaxed;

use super::super::commit::{Commit, Ticket};
use super::super::core::Core;
use super::super::machine::Machine;
use super::table::RangeState;
use super::{LogOperation, StoredHardState, no_such_range};
use crate::log::{LogKind, LogRecord};
use crate::{Result, Runtime, Storage, Work};

/// With more segments than this the log is trimmed even if little has changed.
const SEGMENTS_MOST: usize = 4;

impl<S: Storage, R: Runtime, M: Machine> Core<S, R, M> {
    /// Appends a range's records. Their order is fixed when this returns.
    pub(crate) fn append_to_range(
        &self,
        range: u32,
        incarnation: u128,
        operations: impl IntoIterator<Item = LogOperation>,
    ) -> Result<Ticket> {
        if let Some(error) = self.health.failure() {
            return Err(error);
        }
        let mut table = self.ranges.table.lock();
        if table.live(range)?.incarnation != incarnation {
            return Err(no_such_range(range, "another incarnation of it is here"));
        }
        let mut commit = self.log.commit.lock();
        if let Some(error) = &commit.broken {
            return Err(error.clone());
        }
        for operation in operations {
            let operation = match operation {
                LogOperation::HardState(hard_state) => LogOperation::HardState(StoredHardState {
                    version: table.next_version(),
                    ..hard_state
                }),
                operation => operation,
            };
            commit.append_operation(range, table.live_mut(range)?, operation);
        }
        drop(table);
        Ok(self.appended(commit))
    }

    /// Frees segments that only idle ranges hold; runs once for each segment that is begun.
    pub(in crate::db) fn trim_log(&self, segments: usize, segment: u64) {
        if segments <= SEGMENTS_MOST
            || self.ranges.trimmed_at.fetch_max(segment, Relaxed) >= segment
        {
            return;
        }
        self.spawn(Work::Upkeep, |this| async move {
            // The store may have been opened, closed or have failed meanwhile: then there is nothing to do.
            if let Ok(mut applying) = this.begin_apply().await
                && this.tree.frozen.lock().is_empty()
                && this.log.commit.lock().segments.len() > SEGMENTS_MOST
            {
                applying.freeze_even_empty();
            }
        });
    }
}

impl<S: Storage, M: Machine> Commit<S, M> {
    fn append_operation(&mut self, range: u32, state: &mut RangeState, operation: LogOperation) {
        match operation {
            LogOperation::Append(entry) => {
                if state.is_replaced_by(&entry) {
                    // Logged explicitly: once the record of a replaced entry is dropped with its segment, a replay
                    // could not tell that the entries behind it are void.
                    self.append_operation(range, state, LogOperation::Truncate(entry.index));
                }
                let position = self.log_record(&entry.record(range));
                self.last_time_ms = entry.time_ms;
                state.hold(entry, position);
            }
            LogOperation::HardState(hard_state) => {
                let payload = hard_state.payload();
                self.log_record(&hard_state.record(range, self.last_time_ms, &payload));
                state.hard_state = hard_state;
            }
            LogOperation::Truncate(index) => {
                self.log_record(&truncate(range, index, self.last_time_ms));
                state.cut_off(index);
            }
        }
    }
}

/// A record that makes a range's entries from an index on void.
pub(super) fn truncate(range: u32, index: u64, time_ms: u64) -> LogRecord<'static> {
    LogRecord {
        kind: LogKind::Truncate,
        range,
        term: 0,
        index,
        time_ms,
        seed: 0,
        payload: &[],
    }
}
