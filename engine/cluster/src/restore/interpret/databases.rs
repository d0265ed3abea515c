//! Handles SELECT and SWAPDB in an AOF.
//!
//! Trilith does not support SWAPDB. An AOF is scanned before it is loaded, however, so each key can be loaded directly into
//! the database where the later swaps would leave it.

use std::collections::BTreeMap;

use trilith_redis::archive::aof;

/// Maps the database numbers in an AOF to the sink's.
#[derive(Debug, Default)]
pub(in crate::restore) struct Databases {
    selected: u64,
    /// For each swapped database, the database in which its keys end up after the remaining swaps.
    targets: BTreeMap<u64, u64>,
    swaps_left: usize,
}

impl Databases {
    /// Computes the initial mapping from the swaps in the loaded part of `scans`.
    pub(in crate::restore) fn from_scans(scans: &[&aof::ScanSummary]) -> Self {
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

    /// Returns the sink's number for the selected database.
    pub(super) fn selected(&self) -> u64 {
        self.target(self.selected)
    }

    /// Returns the sink's number for `database` at the current position in the AOF.
    pub(super) fn target(&self, database: u64) -> u64 {
        self.targets.get(&database).copied().unwrap_or(database)
    }

    /// Applies a SELECT, or a SWAPDB that the scan recorded. Returns false for any other command.
    pub(super) fn apply(&mut self, command: &aof::Command) -> bool {
        if let Some([database]) = command.numeric_args("select") {
            self.select(database);
            return true;
        }
        let swap = command.numeric_args("swapdb");
        let Some(pair) = swap.filter(|_| self.swaps_left > 0) else {
            return false;
        };
        self.swaps_left -= 1;
        self.swap(pair);
        true
    }

    fn swap(&mut self, [a, b]: [u64; 2]) {
        self.targets
            .extend([(a, self.target(b)), (b, self.target(a))]);
    }
}
