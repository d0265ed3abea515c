//! Finds the commands of a file that the snapshot has already.
//!
//! They must not be applied again: an RPUSH would add its elements twice. A node marks the positions of its ranges in
//! the log when it begins a snapshot, and loading goes on from that mark. Without one (older versions wrote none, and a
//! crash may take it) the snapshot's moment lies between two other marks, and the commands between these are usable
//! only if repeating them changes nothing.

use trilith_redis::archive::aof::{Command, Positions};

/// Commands whose effect does not depend on the state, as a node writes them.
const ABSOLUTE: [&str; 6] = ["set", "del", "flushall", "flushdb", "select", "function"];

/// How a file overlaps the snapshot, as far as it has been read.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Overlap {
    /// The snapshot has every command before this offset.
    pub covered: u64,
    /// Whether it may have a command behind that offset which cannot be repeated.
    pub is_ambiguous: bool,
    /// Whether the file has everything of the snapshot by now.
    has_ended: bool,
}

impl Overlap {
    /// Takes a mark that ends at `offset`: the commands before it lead to the positions `at`.
    pub(super) fn mark(&mut self, offset: u64, at: &Positions, dumped: &Positions) {
        if self.has_ended || !at.is_complete() {
            return;
        }
        if dumped.covers(at) {
            (self.covered, self.is_ambiguous) = (offset, false);
        }
        self.has_ended = at.covers(dumped);
    }

    /// Takes a command.
    pub(super) fn command(&mut self, command: &Command) {
        self.is_ambiguous |= !self.has_ended && !ABSOLUTE.iter().any(|name| command.is(name));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Where loading goes on behind a snapshot at `1=5,2=5`, in a file of marks and commands; `None` if nowhere.
    fn start(items: &[&'static str]) -> Option<u64> {
        let dumped = Positions::from_iter([(1, 5), (2, 5)]);
        let mut overlap = Overlap::default();
        for (offset, &item) in (1..).zip(items) {
            match Positions::parse(item.as_bytes()) {
                Some(at) => overlap.mark(offset, &at, &dumped),
                None => overlap.command(&Command {
                    offset,
                    args: vec![item.into()],
                    long_value: None,
                }),
            }
        }
        (!overlap.is_ambiguous).then_some(overlap.covered)
    }

    #[test]
    fn only_absolute_commands_may_lie_on_either_side_of_the_snapshot() {
        assert_eq!(
            start(&["1=4,2=5", "RPUSH", "1=5,2=5", "RPUSH", "1=6,2=5"]),
            Some(3)
        );
        assert_eq!(start(&["1=4,2=5", "RPUSH", "RPUSH", "1=6,2=5"]), None);
        assert_eq!(
            start(&["1=4,2=4", "SET", "1=6,2=4", "RPUSH", "1=6,2=5"]),
            None
        );
        assert_eq!(
            start(&["1=4,2=5", "SET", "DEL", "1=6,2=5", "RPUSH"]),
            Some(1)
        );
        // The keys of a range that is being cleared move no position.
        assert_eq!(start(&["1=5,2=5", "DEL", "1=5,2=5"]), Some(1));
    }
}
