//! The fast path for a batch that only reads one replicated range: one read index, and then every read from memory.

use bytes::Bytes;

use super::Proposer;
use super::response_buffer::ResponseBuffer;
use crate::ring::driver::{Caller, Consistency, Kind, Op};
use crate::ring::effect::Outcome;
use crate::ring::ids::{Index, RangeId};
use trilith_redis::command::{Command, Paging, Reply};
use trilith_store::{Runtime, Storage};

impl<S: Storage, R: Runtime> Proposer<S, R> {
    /// Runs reads of one replicated range until the response buffer is full. Returns `None` without running any if the
    /// local replica is missing or behind.
    pub async fn run_reads(
        &self,
        range: RangeId,
        mut commands: &[Command],
        consistency: Consistency,
        caller: &Caller<'_>,
        buffer: &mut ResponseBuffer,
    ) -> Option<()> {
        let (log, start_ms) = (&self.logs.replicated, self.env.now_ms());
        let outcome = log.read_index_for(range, consistency.read_level(), commands.len());
        let outcome = outcome.await?;
        if let Outcome::Read { index, .. } = outcome {
            if commands.len() > 1 {
                self.env.store.prefetch_first_keys(commands.iter());
            }
            while let [command, rest @ ..] = commands
                && !buffer.is_full()
                && let Some(reply) = self.read_from_memory(range, command, index, consistency)
            {
                buffer.push(Ok(reply));
                commands = rest;
            }
        }
        if commands.is_empty() || buffer.is_full() {
            return Some(());
        }
        // The remaining reads keep the outcome, so that a cache miss does not cost another round trip.
        let read = |(index, command)| Op {
            index,
            command: Some(command),
            kind: Kind::Read,
            outcome: Some(outcome.clone()),
            ..Op::write(range, Bytes::new())
        };
        let ops = commands.iter().enumerate().map(read).collect();
        buffer.begin_group(commands.len(), Vec::new());
        Box::pin(self.run_since(start_ms, ops, consistency, caller, buffer)).await;
        buffer.truncate();
        Some(())
    }

    /// Runs a read that has its read index. Returns `None` unless it can be served from memory.
    #[inline]
    pub(super) fn read_from_memory(
        &self,
        range: RangeId,
        command: &Command,
        index: Index,
        consistency: Consistency,
    ) -> Option<Reply> {
        let clock = || self.logs.time_of(range);
        let paging = Paging::direct(consistency.accepts_streaming);
        let (reply, reads) = self
            .env
            .store
            .try_read(range, command, index, clock, paging)?;
        self.env.counters.record_reads(reads.hits, reads.misses);
        Some(reply)
    }
}
