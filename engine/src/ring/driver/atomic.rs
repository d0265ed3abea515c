//! Atomic cross-range batches: commands about keys of several slots that cannot be split, and transactions over several
//! slots. Where this node is the whole cluster, they take effect atomically, as in a store without slots.
//!
//! A range's log is independent of the others. So such a command runs on an overlay over the present state, and its
//! writes are logged as one entry for each range, all of them in one record, if none of the ranges has been written to
//! since. Otherwise it is tried again; after several failures it blocks other writes meanwhile.

use std::sync::Arc;

use bytes::Bytes;

use super::execute::{CROSSSLOT, NO_LEADER, PATIENCE_MS, UNKNOWN};
use super::inner::Inner;
use super::options::Transport;
use super::view::Consistency;
use crate::command::{Command, Reply, Scope, State, apply, effect_payloads, exec};
use crate::halt::Halt;
use crate::ring::ids::RangeId;
use crate::slot::{RANGE_COUNT, range_of_slot, slot_of};
use crate::sorted::SortedSet;
use crate::{Result, Runtime, Storage};

/// How often a command is tried before it blocks other writes.
const TRIES: u32 = 4;
/// How long to wait until the ranges are under exclusive ownership.
const REST_MS: u64 = 5;

/// The most bytes that are logged atomically.
const BYTES_MAX: usize = 512 << 20;

pub(super) const TOO_LARGE: Reply = Reply::error(
    "ERR this is too much to be written at once, and nothing was written: do it in parts of less than 512 MiB",
);

const NO_PATTERNS: Reply = Reply::error(
    "ERR BY and GET options of SORT denied in Cluster mode: the keys that they name may be on other nodes",
);

/// Whether this many bytes are too many to be logged atomically.
pub(super) fn is_too_large(bytes: usize) -> bool {
    bytes > BYTES_MAX
}

/// Whether a command names keys of several slots, or may touch keys that it does not name.
fn spans(command: &Command) -> bool {
    let mut keys = command.keys();
    let first = keys.next().map(|key| (key, keys.next()));
    if let Some((first, Some(second))) = first {
        let slot = slot_of(first);
        if slot_of(second) != slot || keys.any(|key| slot_of(key) != slot) {
            return true;
        }
    }
    command.touches_any_range()
}

/// Whether a command has to run as an atomic cross-range batch. Commands that can be split are, except reads where this
/// node is the whole cluster: those see all of their keys at one moment.
pub(super) fn is_atomic(command: &Command, is_all: bool) -> bool {
    spans(command)
        && match command.unwrapped().1 {
            Command::MSet(_) | Command::Del(_) => false,
            Command::MGet(_) | Command::Exists(_) => is_all,
            _ => true,
        }
}

impl<S: Storage, R: Runtime, T: Transport> Inner<S, R, T> {
    /// Whether this node is its cluster's only member.
    pub(super) fn is_all(&self) -> bool {
        let view = self.view.load();
        (view.map.as_ref()).is_some_and(|map| map.members.len() == 1)
    }

    pub(super) async fn execute_atomic(
        self: &Arc<Self>,
        command: &Command,
        how: Consistency,
    ) -> Reply {
        let keys = command
            .keys()
            .map(|key| RangeId::from(range_of_slot(slot_of(key))));
        let ranges: SortedSet<RangeId> = match command.touches_any_range() {
            true => (0..RANGE_COUNT.into()).collect(),
            false => keys.collect(),
        };
        let began_ms = self.now_ms();
        let mut tries = 0;
        loop {
            if !self.is_all() || how.w > 1 || how.r > 1 {
                return match command.unwrapped().1 {
                    Command::Call(call) if call.reads_unnamed_keys() => NO_PATTERNS,
                    _ => CROSSSLOT,
                };
            }
            let tried = if tries < TRIES {
                let _passes = self.gate.read().await;
                self.try_atomic(command, &ranges).await
            } else {
                let _turn = self.gatekeepers.wait().await;
                let _shuts = self.gate.write().await;
                self.try_atomic(command, &ranges).await
            };
            match tried {
                Ok(Some(reply)) => return reply,
                Ok(None) => tries += 1,
                Err(error) => return Reply::from(&error),
            }
            if self.now_ms() >= began_ms + PATIENCE_MS || self.trouble().is_some() {
                self.counters.refused.add(1);
                return NO_LEADER;
            }
            // Other writes are not the reason: some range is not under exclusive ownership yet.
            if tries > TRIES || !ranges.iter().all(|&range| self.local.has(range)) {
                self.counters.waits.add(1);
                self.sleep_ms(REST_MS).await;
            }
        }
    }

    /// `None` if the ranges were written to meanwhile, or are not all under exclusive ownership.
    async fn try_atomic(
        self: &Arc<Self>,
        command: &Command,
        ranges: &SortedSet<RangeId>,
    ) -> Result<Option<Reply>> {
        if command.is_write()
            && let Some(error) = self.store.trouble()
        {
            return Err(error);
        }
        let Some(standing) = self.local.standing(ranges) else {
            return Ok(None);
        };
        if let Some(ticket) = standing.ticket {
            self.store.finish_local(ticket).await?;
        }
        let now_ms = self.runtime.wall_ms().max(standing.time_ms);
        let scope = Scope {
            bounds: self.store.bounds(),
            journals: true,
            ..Scope::at(now_ms, self.runtime.seed())
        };
        let scans = self.scans_of(command).await;
        let run = |state: &mut State<'_>| {
            let reply = run_with_scans(command, &scans, state)?;
            Ok((reply, state.reads, effect_payloads(state)))
        };
        let (reply, reads, payloads) = self.store.overlay().run(&scope, run).await?;
        if !payloads.is_empty() {
            let bytes = payloads.values().map(Bytes::len).sum();
            if is_too_large(bytes) {
                return Ok(Some(TOO_LARGE));
            }
            self.store.admit(bytes).await?;
            let Some(ticket) = self.append_atomic(&standing, payloads)? else {
                return Ok(None);
            };
            if !self.is_finished(ticket).await {
                self.counters.unknown.add(1);
                return Ok(Some(UNKNOWN));
            }
        }
        self.counters.note_reads(reads.hits, reads.misses);
        Ok(Some(reply))
    }

    /// The replies to those commands of a transaction that scan keys, as they are before it.
    async fn scans_of(self: &Arc<Self>, command: &Command) -> Vec<Reply> {
        let mut replies = Vec::new();
        if let Command::Exec(transaction) = command {
            for command in transaction.commands() {
                if scans(command) {
                    replies.push(self.execute_whole(command, Consistency::default()).await);
                }
            }
        }
        replies
    }
}

fn scans(command: &Command) -> bool {
    command.is_for_store() && !matches!(command.unwrapped().1, Command::DbSize)
}

/// Runs a command. Of the scans in a transaction only KEYS has to see the writes before it.
fn run_with_scans(
    command: &Command,
    scanned: &[Reply],
    state: &mut State<'_>,
) -> Result<Reply, Halt> {
    let Command::Exec(transaction) = command else {
        return apply(command, state);
    };
    let mut scanned = scanned.iter();
    exec(transaction, state, &mut |command, state| {
        let before = if scans(command) { scanned.next() } else { None };
        match (command.unwrapped(), before) {
            ((database, Command::Keys(glob)), Some(Reply::Array(before))) => {
                state.select(database);
                state.matching(glob, before)
            }
            (_, Some(reply)) => Ok(reply.clone()),
            (_, None) => apply(command, state),
        }
    })
}
