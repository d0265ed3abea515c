//! Finds the AOF commands that the RDB snapshot already includes.
//!
//! Those commands must not be applied again: an RPUSH would add its elements twice. When a node starts a snapshot, it
//! writes a marker with its ranges' log positions to the AOF, and loading resumes there. The marker can be missing: older
//! versions wrote none, and a crash may lose it. The snapshot then lies between two other markers, and the commands between
//! those markers are usable only if all are idempotent.

use trilith_redis::archive::aof::{Command, Positions};

/// Commands whose effect, in the form that a node logs them, is independent of the existing state.
const IDEMPOTENT_COMMANDS: [&str; 6] = ["set", "del", "flushall", "flushdb", "select", "function"];

/// The overlap between the RDB snapshot and the part of an AOF read so far.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Overlap {
    /// The snapshot includes every command before this offset.
    pub covered_until: u64,
    /// Whether the snapshot may include a non-idempotent command after `covered_until`.
    pub is_ambiguous: bool,
    /// Whether the AOF has reached the snapshot's positions.
    has_ended: bool,
}

impl Overlap {
    /// Processes a marker that ends at `offset` and records the `positions` reached by the preceding commands.
    /// `dump` holds the snapshot's positions.
    pub(super) fn on_marker(&mut self, offset: u64, positions: &Positions, dump: &Positions) {
        if self.has_ended || !positions.is_complete() {
            return;
        }
        if dump.covers(positions) {
            (self.covered_until, self.is_ambiguous) = (offset, false);
        }
        self.has_ended = positions.covers(dump);
    }

    pub(super) fn on_command(&mut self, command: &Command) {
        self.is_ambiguous |=
            !self.has_ended && !IDEMPOTENT_COMMANDS.iter().any(|name| command.is(name));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the offset at which loading resumes after a snapshot at `1=5,2=5`, or `None` if it is ambiguous.
    fn resume_offset(items: &'static str) -> Option<u64> {
        let dump_positions = Positions::from_iter([(1, 5), (2, 5)]);
        let mut overlap = Overlap::default();
        for (offset, item) in (1..).zip(items.split(' ')) {
            match Positions::parse(item.as_bytes()) {
                Some(positions) => overlap.on_marker(offset, &positions, &dump_positions),
                None => overlap.on_command(&Command {
                    offset,
                    args: vec![item.into()],
                    long_value: None,
                }),
            }
        }
        (!overlap.is_ambiguous).then_some(overlap.covered_until)
    }

    #[test]
    fn only_idempotent_commands_may_overlap_the_snapshot() {
        for (items, expected) in [
            ("1=4,2=5 RPUSH 1=5,2=5 RPUSH 1=6,2=5", Some(3)),
            ("1=4,2=5 RPUSH RPUSH 1=6,2=5", None),
            ("1=4,2=4 SET 1=6,2=4 RPUSH 1=6,2=5", None),
            ("1=4,2=5 SET DEL 1=6,2=5 RPUSH", Some(1)),
            // Deleting the keys of a range that is being cleared does not advance any position.
            ("1=5,2=5 DEL 1=5,2=5", Some(1)),
        ] {
            assert_eq!(resume_offset(items), expected, "{items}");
        }
    }
}
