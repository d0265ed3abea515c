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
use crate::command::{Command, Reply, Transaction};
use crate::ring::ids::RangeId;
use crate::ring::store::Overlay;
use crate::slot::{range_of_slot, slot_of};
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

/// Whether this many bytes are too many to be logged atomically.
pub(super) fn is_too_large(bytes: usize) -> bool {
    bytes > BYTES_MAX
}

/// Whether a command names keys of several slots, or is a transaction with commands about all keys.
fn spans(command: &Command) -> bool {
    let mut keys = command.keys();
    let first = keys.next().map(|key| (key, keys.next()));
    if let Some((first, Some(second))) = first {
        let slot = slot_of(first);
        if slot_of(second) != slot || keys.any(|key| slot_of(key) != slot) {
            return true;
        }
    }
    matches!(command, Command::Exec(transaction) if transaction.is_about_all())
}

/// Whether a command has to run as an atomic cross-range batch. Commands that can be split are, except reads where this
/// node is the whole cluster: those see all of their keys at one moment.
pub(super) fn is_atomic(command: &Command, is_all: bool) -> bool {
    spans(command)
        && match command {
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
        let ranges: SortedSet<RangeId> = keys.collect();
        let began_ms = self.now_ms();
        let mut tries = 0;
        loop {
            if !self.is_all() || how.w > 1 || how.r > 1 {
                return CROSSSLOT;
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
        let mut overlay = self.store.overlay(now_ms, self.runtime.seed());
        let reply = match command {
            Command::Exec(transaction) if transaction.is_about_all() => {
                self.run_transaction(transaction, &mut overlay).await?
            }
            command => overlay.run(command).await?,
        };
        let (hits, misses) = overlay.hits_and_misses();
        let payloads = overlay.into_payloads(|| self.led());
        if !payloads.is_empty() {
            let bytes = payloads.values().map(Bytes::len).sum();
            if is_too_large(bytes) {
                return Ok(Some(TOO_LARGE));
            }
            self.store.admit(bytes).await?;
            // Watchers are told of the command itself, not of the commands that are logged for it.
            let commands = self.store.db().machine();
            let parts = payloads.iter();
            let parts = parts.map(|(&range, payload)| (range, payload.clone()));
            let announced = commands.announce(command, parts);
            let appended = self.append_atomic(&standing, payloads);
            if !matches!(appended, Ok(Some(_))) {
                commands.withdraw(announced);
            }
            let Some(ticket) = appended? else {
                return Ok(None);
            };
            let is_finished = self.is_finished(ticket).await;
            // Watchers are told before the append is finished.
            self.store.db().machine().withdraw(announced);
            if !is_finished {
                self.counters.unknown.add(1);
                return Ok(Some(UNKNOWN));
            }
        }
        self.counters.hits.add(hits);
        self.counters.misses.add(misses);
        Ok(Some(reply))
    }

    /// Runs a transaction that contains commands about all keys.
    async fn run_transaction(
        self: &Arc<Self>,
        transaction: &Transaction,
        overlay: &mut Overlay<'_, S, R>,
    ) -> Result<Reply> {
        if !overlay.is_unchanged(transaction).await? {
            return Ok(Reply::NullArray);
        }
        let mut replies = Vec::with_capacity(transaction.commands().len());
        for command in transaction.commands() {
            replies.push(match command {
                Command::DbSize => {
                    let before = self.store.count_keys(&self.led()).await?;
                    Reply::Int(overlay.keys(before))
                }
                Command::Keys(glob) => {
                    let keys = overlay.matching(glob, self.keys_matching(glob).await?);
                    Reply::Array(keys.into_iter().map(Reply::Bulk).collect())
                }
                // These commands need not see the transaction's own writes.
                command if command.is_for_store() => {
                    self.execute_whole(command, Consistency::default()).await
                }
                command => overlay.run(command).await?,
            });
        }
        Ok(Reply::Array(replies))
    }
}
