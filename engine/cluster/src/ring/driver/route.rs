//! Decides how a client's command is executed.

use super::inner::Inner;
use crate::ring::ids::RangeId;
use trilith_redis::Mode;
use trilith_redis::command::{Command, Reply};
use trilith_redis::slot::range_of_slot;
use trilith_store::{Runtime, Storage};

pub(super) const CROSSSLOT: Reply =
    Reply::error("CROSSSLOT Keys in request don't hash to the same slot");

/// No part of an MSET or DEL of up to this many words can exceed its quota.
const MAX_SCATTERED_WORDS: usize = 10_000;

/// A transaction with more commands that return values has a round to itself.
const MAX_PIPELINED_VALUES: usize = 256;

/// Fields that expire within this time may have expired when an entry that is routed now is applied.
const EXPIRY_MARGIN_MS: u64 = 1_000;

/// How a command is executed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Route {
    /// As one operation on this range: from memory, at the leader here, or forwarded to it.
    Range(RangeId),
    /// As one operation for each of its slots: see [`scatter`](super::scatter).
    Scatter,
    /// On an overlay over several ranges: see [`atomic`](super::atomic).
    Atomic,
    /// On an overlay that it shares with others, through the queue of [`scripts`](super::scripts).
    Overlay,
    /// On every range that is led here: see [`whole`](super::whole).
    Whole,
    /// Not at all: it needs a key, and names none.
    NoKey,
}

impl Route {
    /// The route of a command. `is_only_member` says whether this node is the whole cluster; it never decides between
    /// [`Route::Range`] and another route.
    #[inline]
    pub(super) fn of(command: &Command, mode: Mode, is_only_member: bool) -> Self {
        match command {
            Command::Get(key) => return Self::Range(mode.range_of(key)),
            Command::Set(set) => return Self::Range(mode.range_of(&set.key)),
            _ if command.first_script().is_some() => return Self::Overlay,
            _ if mode == Mode::Standalone => return Self::in_standalone_mode(command),
            _ if command.is_about_all() => return Self::Whole,
            _ if command.touches_any_range() => return Self::Atomic,
            _ => {}
        }
        match (range_of(command, mode), command.unwrapped()) {
            (Ok(Some(_)), _) if command.has_watches() => Self::Overlay,
            (Ok(Some(range)), _) => Self::Range(range),
            (Ok(None), _) => Self::NoKey,
            // Outside database 0 each part has a quota of its own, and a large part could be rejected alone.
            (_, (1.., Command::MSet(words) | Command::Del(words)))
                if is_only_member && words.len() > MAX_SCATTERED_WORDS =>
            {
                Self::Atomic
            }
            (_, (_, Command::MSet(_) | Command::Del(_))) => Self::Scatter,
            // The only member reads all keys at one moment.
            (_, (_, Command::MGet(_) | Command::Exists(_))) if !is_only_member => Self::Scatter,
            _ => Self::Atomic,
        }
    }

    /// The one range runs everything that neither scans keys nor watches them.
    fn in_standalone_mode(command: &Command) -> Self {
        match command {
            Command::Exec(_) if command.has_scans() || command.has_watches() => Self::Overlay,
            Command::SwapDatabases(_) => Self::Overlay,
            _ if command.is_for_store() => Self::Whole,
            _ => Self::Range(0),
        }
    }

    /// The route on a node that is the whole cluster.
    #[inline]
    pub(super) fn on_only_member(command: &Command, mode: Mode) -> Self {
        match Self::of(command, mode, true) {
            // Alone, each would wait for the one before it, or be overtaken.
            Self::Atomic if command.is_write() && !command.touches_any_range() => Self::Overlay,
            route => route,
        }
    }

    /// Whether consecutive commands with these two routes can be submitted together.
    pub(super) fn batches_with(self, next: Self) -> bool {
        let is_operation = |route| matches!(route, Self::Range(_) | Self::Scatter | Self::NoKey);
        (self == Self::Overlay && next == Self::Overlay)
            || (is_operation(self) && is_operation(next))
    }
}

impl<S: Storage, R: Runtime> Inner<S, R> {
    /// Sends the writes that may be too large for one entry to an overlay, from which they can run in steps and reply in
    /// pages. That has to be decided now: once an entry is rejected, the rest of its run has overtaken it.
    #[inline]
    pub(super) fn reroute_large(&self, commands: &[Command], routes: &mut [Route]) {
        // Whether an earlier command may give a key a large value, which the present state does not show.
        let mut is_outdated = false;
        // The arguments of earlier commands are counted only when that matters.
        let (mut counted, mut argument_bytes) = (0, 0);
        for (index, (command, route)) in commands.iter().zip(routes).enumerate() {
            is_outdated |= command
                .parts()
                .iter()
                .any(|part| matches!(part.unwrapped().1, Command::Rename { .. }));
            if command.may_be_large()
                && let Route::Range(range) = *route
            {
                argument_bytes += commands[counted..index]
                    .iter()
                    .map(Command::argument_bytes)
                    .sum::<usize>();
                counted = index;
                is_outdated |= argument_bytes as u64 > self.store.limits().step_bytes();
                if self.is_large(command, range, is_outdated) {
                    *route = Route::Overlay;
                }
            }
            is_outdated |= matches!(route, Route::Overlay | Route::Atomic);
        }
    }

    /// Whether a write that was too large for an entry may still succeed on an overlay.
    pub(super) fn may_fit_overlay(&self, command: &Command, route: Route) -> bool {
        matches!(route, Route::Range(_))
            && command.needs_entry()
            && command.may_be_large()
            && self.is_upgraded()
    }

    fn is_large(&self, command: &Command, range: RangeId, is_outdated: bool) -> bool {
        let reads_much = |command: &Command| {
            command.may_read_much()
                && (is_outdated
                    || !self.is_here(range)
                    || !self.store.reads_little(command, self.time_of(range)))
        };
        // An entry would pass over expired fields while all later entries wait.
        let meets_expired = |command: &Command| {
            let by_ms = || self.time_of(range) + EXPIRY_MARGIN_MS;
            command.may_walk_hash()
                && (is_outdated
                    || !self.is_here(range)
                    || self.store.may_meet_expired_fields(command, by_ms()))
        };
        let is_large_write = command.is_write()
            && (command.may_build(self.store.limits()) || command.parts().iter().any(reads_much));
        (is_large_write || command.needs_entry() && command.parts().iter().any(meets_expired))
            && self.is_upgraded()
    }
}

/// Whether no later command may be submitted together with this one, so that it can run again if it is too large for an entry.
#[inline]
pub(super) fn ends_run(command: &Command) -> bool {
    let returns_values = |part: &&Command| !part.is_write() || part.writes_and_returns_values();
    let parts = command.parts();
    parts.len() > MAX_PIPELINED_VALUES
        && command.needs_entry()
        && parts.iter().filter(returns_values).count() > MAX_PIPELINED_VALUES
}

/// The range of a command's keys, all of which have to be in one slot; `None` if it has none to choose by.
pub(super) fn range_of(command: &Command, mode: Mode) -> Result<Option<RangeId>, Reply> {
    if mode == Mode::Standalone {
        return Ok(Some(0));
    }
    let mut slots = command.keys().map(|key| mode.slot_of(key));
    let Some(slot) = slots.next() else {
        return Ok(None);
    };
    if slots.any(|other| other != slot) {
        return Err(CROSSSLOT);
    }
    Ok(Some(range_of_slot(slot).into()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use trilith_redis::command::testing::parse;

    #[test]
    fn the_route_depends_on_the_slots_and_on_the_size_of_the_cluster() {
        let one = Route::Range(Mode::Cluster.range_of(b"a"));
        for (line, as_only_member, among_others) in [
            ("GET a", one, one),
            ("MSET a 1 {a}b 2", one, one),
            ("SORT a", one, one),
            ("DEL a b", Route::Scatter, Route::Scatter),
            ("MGET a b", Route::Atomic, Route::Scatter),
            ("MSETNX a 1 b 2", Route::Atomic, Route::Atomic),
            ("SORT a BY weight:*", Route::Atomic, Route::Atomic),
            ("FLUSHDB", Route::Whole, Route::Whole),
            ("EXPLAIN GET a", Route::Whole, Route::Whole),
        ] {
            for database in [0, 1] {
                let command = parse(line).unwrap().in_database(database);
                assert_eq!(
                    Route::of(&command, Mode::Cluster, true),
                    as_only_member,
                    "{line}"
                );
                assert_eq!(
                    Route::of(&command, Mode::Cluster, false),
                    among_others,
                    "{line}"
                );
            }
        }
    }
}
