//! Decides how each command of a batch is executed. A route is final, unless the command is a write that turns out to be
//! [too large](super::response::Failure::TooLarge) for an entry, or is [coalesced](Route::Coalesced) with a job that ends
//! before it.

use std::sync::Arc;

use super::{Cluster, Consistency, Env, Handles, Logs, Shards};
use crate::ring::ids::RangeId;
use trilith_redis::Mode;
use trilith_redis::command::{Command, Reply, SEMANTICS_0_3};
use trilith_redis::slot::range_of_slot;
use trilith_store::{Runtime, Storage};

pub const CROSSSLOT: Reply = Reply::error("CROSSSLOT Keys in request don't hash to the same slot");
const SORT_PATTERNS_DENIED: Reply = Reply::error(
    "ERR BY and GET options of SORT denied in Cluster mode: the keys they refer to may be on other nodes",
);
pub const NO_KEY: Reply = Reply::error("ERR this command has no key to route by");

/// An MSET or DEL with up to this many arguments has no per-slot part that can exceed the quota of a log entry.
const MAX_SCATTERED_ARGS: usize = 10_000;

/// A transaction with more value-returning commands than this is the last of the commands submitted together.
const MAX_PIPELINED_VALUES: usize = 256;

/// A longer sequence of plain commands takes its own round: that costs little per command, and does not pause other writes.
const MAX_COALESCED: usize = 128;

/// Fields that expire within this margin may have expired by the time that an entry routed now is applied.
const EXPIRY_MARGIN_MS: u64 = 1_000;

/// The execution path of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    /// One operation on the log of the given range.
    Range(RangeId),
    /// Like `Range`, but in the job of an adjacent script or transaction, so that both share one round of replication.
    Coalesced(RangeId),
    /// One operation for each of the command's slots.
    Scatter,
    /// Execution on an overlay: a private write buffer, whose effects are then logged. A slow command gets its own overlay;
    /// other commands share one.
    Overlay { is_slow: bool },
    /// A keyspace-wide command, on every range that this node serves.
    Keyspace,
    /// Rejected: the command spans slots, which only a single node allows.
    CrossSlot,
    /// Rejected: the command needs a key for routing, and has none.
    NoKey,
}

impl Route {
    pub const SHARED_OVERLAY: Self = Self::Overlay { is_slow: false };

    /// Returns the route of a command, ignoring the size of its values. `can_span_ranges` is whether the command may span ranges;
    /// it never affects whether the route is [`Route::Range`].
    #[inline]
    pub fn of(command: &Command, mode: Mode, can_span_ranges: bool) -> Self {
        let spanning = |is_slow| match can_span_ranges {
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
            // Outside database 0 each part has its own quota, so a large part could be rejected while the others succeed.
            (_, (1.., Command::MSet(args) | Command::Del(args)))
                if can_span_ranges && args.len() > MAX_SCATTERED_ARGS =>
            {
                Self::SHARED_OVERLAY
            }
            (_, (_, Command::MSet(_) | Command::Del(_))) => Self::Scatter,
            (_, (_, Command::MGet(_) | Command::Exists(_))) if !can_span_ranges => Self::Scatter,
            // Writes share one overlay (write buffer): with separate overlays, every write would wait for the previous one.
            _ => spanning(!command.is_write()),
        }
    }

    /// Returns the route in standalone mode, where the single range runs every command that neither scans nor watches keys.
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
        let shares_job = |route| matches!(route, Self::SHARED_OVERLAY | Self::Coalesced(_));
        (shares_job(self) && shares_job(next)) || (is_operation(self) && is_operation(next))
    }

    pub fn is_coalesced(self) -> bool {
        matches!(self, Self::Coalesced(_))
    }

    /// Gives a coalesced command its own route back.
    pub fn separate(&mut self) {
        if let Self::Coalesced(range) = *self {
            *self = Self::Range(range);
        }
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
    pub fn route(&self, commands: &[Command], consistency: Consistency) -> Vec<Route> {
        let can_span_ranges = self.logs.can_span_ranges(consistency) && consistency.r <= 1;
        let is_too_strict =
            || consistency.w.max(consistency.r) > 1 && self.cluster.is_single_node();
        // Whether an earlier command may give a key a large value that the current state does not reflect.
        let mut is_stale = false;
        // The argument sizes of earlier commands are summed lazily.
        let (mut counted, mut argument_bytes) = (0, 0);
        let route = |(index, command): (usize, &Command)| {
            let renames =
                |part: &Command| matches!(part.split_database().1, Command::Rename { .. });
            is_stale |= command.parts().iter().any(renames);
            let route = match Route::of(command, self.env.mode, can_span_ranges) {
                // On an overlay (a private write buffer), a large write is logged incrementally and its reply is paged. The
                // route must be chosen now: by the time that an entry is rejected as too large, later commands have
                // overtaken it.
                Route::Range(range) if command.may_be_large() => {
                    let earlier = &commands[std::mem::replace(&mut counted, index)..index];
                    argument_bytes += earlier.iter().map(Command::argument_bytes).sum::<usize>();
                    is_stale |= argument_bytes as u64 > self.env.store.limits().increment_bytes();
                    match self.needs_overlay(command, range, is_stale) {
                        true => Route::SHARED_OVERLAY,
                        false => Route::Range(range),
                    }
                }
                // A single node reads all keys atomically, or rejects the command.
                Route::Scatter if !command.is_write() && is_too_strict() => Route::CrossSlot,
                route => route,
            };
            is_stale |= matches!(route, Route::Overlay { .. });
            route
        };
        let mut routes = Vec::from_iter(commands.iter().enumerate().map(route));
        // A coalesced write that changes nothing has no entry, for whose replicas it could wait.
        let may_coalesce = !consistency.weak && consistency.w == 0;
        if routes.len() > 1 && routes.contains(&Route::SHARED_OVERLAY) && may_coalesce {
            self.coalesce(commands, &mut routes);
        }
        routes
    }

    /// Adds each short sequence of plain commands to the job of an adjacent script or watched transaction on its range.
    fn coalesce(&self, commands: &[Command], routes: &mut [Route]) {
        if self.cluster.is_single_node() || self.cluster.semantics() < SEMANTICS_0_3 {
            return;
        }
        let plain_range = |(command, route): (&Command, &Route)| {
            route
                .range()
                .filter(|_| !command.is_keyspace_wide() && !command.touches_any_range())
        };
        let ranges = Vec::from_iter(commands.iter().zip(&*routes).map(plain_range));
        let job_range = |index: usize| {
            let command = commands.get(index)?;
            let is_job = command.first_script().is_some() || command.has_watches();
            range_of(command, self.env.mode).ok()?.filter(|_| is_job)
        };
        let mut start = 0;
        for sequence in ranges.chunk_by(PartialEq::eq) {
            let end = start + sequence.len();
            let neighbours = start.checked_sub(1).into_iter().chain([end]);
            if let Some(range) = sequence[0].filter(|_| sequence.len() <= MAX_COALESCED)
                && neighbours.filter_map(job_range).any(|other| other == range)
            {
                routes[start..end].fill(Route::Coalesced(range));
            }
            start = end;
        }
    }

    /// Whether a write that was too large for one log entry may still succeed incrementally, on an overlay (write buffer).
    pub fn can_retry_on_overlay(&self, command: &Command, route: Route) -> bool {
        matches!(route, Route::Range(_))
            && command.needs_entry()
            && command.may_be_large()
            && self.cluster.supports_semantics_v4()
    }

    fn needs_overlay(&self, command: &Command, range: RangeId, is_stale: bool) -> bool {
        let (store, time_ms) = (&self.env.store, || self.logs.time_of(range));
        let is_unknown = || is_stale || !self.shards.has_replica(range);
        let is_large_read = |command: &Command| {
            command.may_read_whole_value()
                && (is_unknown() || !store.is_small_read(command, time_ms()))
        };
        // If it ran as a log entry, the command would block all later entries while it skips expired fields.
        let may_skip_expired = |command: &Command| {
            command.may_walk_hash()
                && (is_unknown()
                    || store.may_have_expired_fields(command, time_ms() + EXPIRY_MARGIN_MS))
        };
        let is_large_write = command.is_write()
            && (command.may_build(store.limits()) || command.parts().iter().any(is_large_read));
        (is_large_write || command.needs_entry() && command.parts().iter().any(may_skip_expired))
            && self.cluster.supports_semantics_v4()
    }
}

/// The reply to a command with the route [`Route::CrossSlot`].
pub fn cross_slot_error(command: &Command) -> Reply {
    match command.split_database().1 {
        Command::Call(call) if call.reads_unnamed_keys() => SORT_PATTERNS_DENIED,
        _ => CROSSSLOT,
    }
}

/// Whether a command must be the last of those submitted together, so that it can be rerun on an overlay (a private write
/// buffer) if it is too large for a log entry.
#[inline]
pub fn ends_group(command: &Command) -> bool {
    let returns_values = |part: &&Command| !part.is_write() || part.writes_and_returns_values();
    let parts = command.parts();
    parts.len() > MAX_PIPELINED_VALUES
        && command.needs_entry()
        && parts.iter().filter(returns_values).count() > MAX_PIPELINED_VALUES
}

/// Returns the range of a command's keys, which must all be in one slot, or `None` if it has no keys.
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
        let one_range = Route::Range(Mode::Cluster.range_of(b"a"));
        let slow = Route::Overlay { is_slow: true };
        for (line, single_node, multi_node) in [
            ("GET a", one_range, one_range),
            ("MSET a 1 {a}b 2", one_range, one_range),
            ("SORT a", one_range, one_range),
            ("DEL a b", Route::Scatter, Route::Scatter),
            ("MGET a b", slow, Route::Scatter),
            ("MSETNX a 1 b 2", Route::SHARED_OVERLAY, Route::CrossSlot),
            ("SORT a BY weight:*", slow, Route::CrossSlot),
            ("FLUSHDB", Route::Keyspace, Route::Keyspace),
            ("EXPLAIN GET a", Route::Keyspace, Route::Keyspace),
        ] {
            for database in [0, 1] {
                let command = parse(line).unwrap().in_database(database);
                let routes = [true, false]
                    .map(|can_span_ranges| Route::of(&command, Mode::Cluster, can_span_ranges));
                assert_eq!(routes, [single_node, multi_node], "{line}");
            }
        }
    }
}
