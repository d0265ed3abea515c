//! Decides how each command of a batch is executed. A route is final, unless its write turns out to be
//! [too large](super::response::Failure::TooLarge) for an entry.

use std::sync::Arc;

use super::{Cluster, Consistency, Env, Handles, Logs, Shards};
use crate::ring::ids::RangeId;
use trilith_redis::Mode;
use trilith_redis::command::{Command, Reply};
use trilith_redis::slot::range_of_slot;
use trilith_store::{Runtime, Storage};

pub const CROSSSLOT: Reply = Reply::error("CROSSSLOT Keys in request don't hash to the same slot");
const NO_PATTERNS: Reply = Reply::error(
    "ERR BY and GET options of SORT denied in Cluster mode: the keys they refer to may be on other nodes",
);
pub const NO_KEY: Reply = Reply::error("ERR this command has no key to route by");

/// No part of an MSET or DEL of up to this many words can exceed its quota.
const MAX_SCATTERED_WORDS: usize = 10_000;

/// A transaction with more commands that return values has a round to itself.
const MAX_PIPELINED_VALUES: usize = 256;

/// Fields that expire within this time may have expired when an entry that is routed now is applied.
const EXPIRY_MARGIN_MS: u64 = 1_000;

/// How a command is executed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    /// As one operation on the log of this range.
    Range(RangeId),
    /// As one such operation for each of its slots.
    Scatter,
    /// By the executor, on an overlay. A slow command has one of its own; others share theirs.
    Overlay { is_slow: bool },
    /// On every range that is served here.
    Keyspace,
    /// Not at all: it spans slots, which only a single node allows.
    CrossSlot,
    /// Not at all: it needs a key, and names none.
    NoKey,
}

impl Route {
    pub const SHARED_OVERLAY: Self = Self::Overlay { is_slow: false };

    /// The route of a command that is not large. `can_span` says whether it may span ranges; that never decides between
    /// [`Route::Range`] and another route.
    #[inline]
    pub fn of(command: &Command, mode: Mode, can_span: bool) -> Self {
        let spanning = |is_slow| match can_span {
            true => Self::Overlay { is_slow },
            false => Self::CrossSlot,
        };
        match command {
            Command::Get(key) => return Self::Range(mode.range_of(key)),
            Command::Set(set) => return Self::Range(mode.range_of(&set.key)),
            _ if command.first_script().is_some() => return Self::SHARED_OVERLAY,
            _ if mode == Mode::Standalone => return Self::in_standalone_mode(command),
            _ if command.is_keyspace_wide() => return Self::Keyspace,
            _ if command.touches_any_range() => return spanning(true),
            _ => {}
        }
        match (range_of(command, mode), command.split_database()) {
            (Ok(Some(_)), _) if command.has_watches() => Self::SHARED_OVERLAY,
            (Ok(Some(range)), _) => Self::Range(range),
            (Ok(None), _) => Self::NoKey,
            // Outside database 0 each part has a quota of its own, and a large part could be rejected alone.
            (_, (1.., Command::MSet(words) | Command::Del(words)))
                if can_span && words.len() > MAX_SCATTERED_WORDS =>
            {
                Self::SHARED_OVERLAY
            }
            (_, (_, Command::MSet(_) | Command::Del(_))) => Self::Scatter,
            (_, (_, Command::MGet(_) | Command::Exists(_))) if !can_span => Self::Scatter,
            // Alone, each write would wait for the one before it.
            _ => spanning(!command.is_write()),
        }
    }

    /// The one range runs everything that neither scans keys nor watches them.
    fn in_standalone_mode(command: &Command) -> Self {
        match command {
            Command::Exec(_) if command.has_scans() || command.has_watches() => {
                Self::SHARED_OVERLAY
            }
            Command::SwapDatabases(_) => Self::SHARED_OVERLAY,
            _ if command.bypasses_apply() => Self::Keyspace,
            _ => Self::Range(0),
        }
    }

    #[inline]
    pub fn range(self) -> Option<RangeId> {
        match self {
            Self::Range(range) => Some(range),
            _ => None,
        }
    }

    /// Whether consecutive commands with these two routes can be submitted together.
    pub fn batches_with(self, next: Self) -> bool {
        let is_operation = |route| matches!(route, Self::Range(_) | Self::Scatter);
        (self == Self::SHARED_OVERLAY && next == self) || (is_operation(self) && is_operation(next))
    }
}

/// Routes commands by their keys, and by the size of the values that they would touch.
pub struct Router<S: Storage, R: Runtime> {
    env: Arc<Env<S, R>>,
    cluster: Arc<Cluster<S, R>>,
    shards: Arc<Shards<S, R>>,
    logs: Arc<Logs<S, R>>,
}

impl<S: Storage, R: Runtime> Router<S, R> {
    pub fn new(handles: &Handles<S, R>) -> Self {
        Self {
            env: Arc::clone(&handles.env),
            cluster: Arc::clone(&handles.cluster),
            shards: Arc::clone(&handles.shards),
            logs: Arc::clone(&handles.logs),
        }
    }

    #[inline]
    pub fn route(&self, commands: &[Command], how: Consistency) -> Vec<Route> {
        let can_span = self.logs.can_span_ranges(how) && how.r <= 1;
        let is_too_strict = || how.w.max(how.r) > 1 && self.cluster.is_single_node();
        // Whether an earlier command may give a key a large value, which the present state does not show.
        let mut is_outdated = false;
        // The arguments of earlier commands are counted only when that matters.
        let (mut counted, mut argument_bytes) = (0, 0);
        let route = |(index, command): (usize, &Command)| {
            let renames =
                |part: &Command| matches!(part.split_database().1, Command::Rename { .. });
            is_outdated |= command.parts().iter().any(renames);
            let route = match Route::of(command, self.env.mode, can_span) {
                // On an overlay a large write runs in steps, and replies in pages. That has to be decided now: once an
                // entry is rejected, the rest of its run has overtaken it.
                Route::Range(range) if command.may_be_large() => {
                    let earlier = &commands[std::mem::replace(&mut counted, index)..index];
                    argument_bytes += earlier.iter().map(Command::argument_bytes).sum::<usize>();
                    is_outdated |=
                        argument_bytes as u64 > self.env.store.limits().increment_bytes();
                    match self.is_large(command, range, is_outdated) {
                        true => Route::SHARED_OVERLAY,
                        false => Route::Range(range),
                    }
                }
                // A single node reads all keys at one moment, or not at all.
                Route::Scatter if !command.is_write() && is_too_strict() => Route::CrossSlot,
                route => route,
            };
            is_outdated |= matches!(route, Route::Overlay { .. });
            route
        };
        commands.iter().enumerate().map(route).collect()
    }

    /// Whether a write that was too large for an entry may still succeed on an overlay.
    pub fn may_fit_overlay(&self, command: &Command, route: Route) -> bool {
        matches!(route, Route::Range(_))
            && command.needs_entry()
            && command.may_be_large()
            && self.cluster.is_upgraded()
    }

    fn is_large(&self, command: &Command, range: RangeId, is_outdated: bool) -> bool {
        let (store, time_ms) = (&self.env.store, || self.logs.time_of(range));
        let is_unknown = || is_outdated || !self.shards.is_here(range);
        let reads_much = |command: &Command| {
            command.may_read_whole_value()
                && (is_unknown() || !store.reads_little(command, time_ms()))
        };
        // An entry would pass over expired fields while all later entries wait.
        let meets_expired = |command: &Command| {
            command.may_walk_hash()
                && (is_unknown()
                    || store.may_meet_expired_fields(command, time_ms() + EXPIRY_MARGIN_MS))
        };
        let is_large_write = command.is_write()
            && (command.may_build(store.limits()) || command.parts().iter().any(reads_much));
        (is_large_write || command.needs_entry() && command.parts().iter().any(meets_expired))
            && self.cluster.is_upgraded()
    }
}

/// The reply to a command with the route [`Route::CrossSlot`].
pub fn cross_slot_error(command: &Command) -> Reply {
    match command.split_database().1 {
        Command::Call(call) if call.reads_unnamed_keys() => NO_PATTERNS,
        _ => CROSSSLOT,
    }
}

/// Whether no later command may be submitted together with this one, so that it can run again if it is too large for an entry.
#[inline]
pub fn ends_run(command: &Command) -> bool {
    let returns_values = |part: &&Command| !part.is_write() || part.writes_and_returns_values();
    let parts = command.parts();
    parts.len() > MAX_PIPELINED_VALUES
        && command.needs_entry()
        && parts.iter().filter(returns_values).count() > MAX_PIPELINED_VALUES
}

/// The range of a command's keys, all of which have to be in one slot; `None` if it has none to choose by.
pub fn range_of(command: &Command, mode: Mode) -> Result<Option<RangeId>, Reply> {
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
        let alone = Route::Overlay { is_slow: true };
        for (line, as_only_member, among_others) in [
            ("GET a", one, one),
            ("MSET a 1 {a}b 2", one, one),
            ("SORT a", one, one),
            ("DEL a b", Route::Scatter, Route::Scatter),
            ("MGET a b", alone, Route::Scatter),
            ("MSETNX a 1 b 2", Route::SHARED_OVERLAY, Route::CrossSlot),
            ("SORT a BY weight:*", alone, Route::CrossSlot),
            ("FLUSHDB", Route::Keyspace, Route::Keyspace),
            ("EXPLAIN GET a", Route::Keyspace, Route::Keyspace),
        ] {
            for database in [0, 1] {
                let command = parse(line).unwrap().in_database(database);
                let routes = [true, false].map(|it| Route::of(&command, Mode::Cluster, it));
                assert_eq!(routes, [as_only_member, among_others], "{line}");
            }
        }
    }
}
