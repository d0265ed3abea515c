//! SELECT and SWAPDB in a log.
//!
//! Trilith cannot swap databases. But a log is scanned before it is loaded, so its swaps are known: each key is loaded
//! into the database in which the swaps behind it would leave it.

use std::collections::BTreeMap;

use trilith_redis::archive::aof;

/// Maps the databases that a log names to those of the sink.
#[derive(Debug, Default)]
pub(in crate::restore) struct Databases {
    selected: u64,
    /// Where the keys of a database end up, if it takes part in a swap.
    targets: BTreeMap<u64, u64>,
    swaps_left: usize,
}

impl Databases {
    /// The mapping at the beginning of the files with these scans, as far as they are loaded.
    pub(in crate::restore) fn before<'a>(scans: impl IntoIterator<Item = &'a aof::Scan>) -> Self {
        let mut swaps: Vec<(u64, [u64; 2])> = Vec::new();
        for scan in scans {
            swaps.extend(scan.swaps.iter().filter(|(offset, _)| *offset < scan.end()));
            if scan.cutoff.is_some() {
                break;
            }
        }
        let mut this = Self {
            swaps_left: swaps.len(),
            ..Self::default()
        };
        for &(_, pair) in swaps.iter().rev() {
            this.swap(pair);
        }
        this
    }

    pub(in crate::restore) fn select(&mut self, database: u64) {
        self.selected = database;
    }

    /// The sink's database for the one that is selected.
    pub(super) fn selected(&self) -> u64 {
        self.target(self.selected)
    }

    /// The sink's database for one that the log names now.
    pub(super) fn target(&self, database: u64) -> u64 {
        self.targets.get(&database).copied().unwrap_or(database)
    }

    /// Follows a SELECT, or a SWAPDB that was foreseen. False for any other command.
    pub(super) fn follow(&mut self, command: &aof::Command) -> bool {
        if let Some([database]) = command.numeric_args("select") {
            self.select(database);
            return true;
        }
        let Some(pair) = command
            .numeric_args("swapdb")
            .filter(|_| self.swaps_left > 0)
        else {
            return false;
        };
        self.swaps_left -= 1;
        self.swap(pair);
        true
    }

    fn swap(&mut self, [one, other]: [u64; 2]) {
        self.targets
            .extend([(one, self.target(other)), (other, self.target(one))]);
    }
}
