//! What a server takes of the machine, and that it does not grow.

use std::fmt;

use trilith_tests::process;

/// What comes and goes with the work that is being done: tables that are merged, their files, buffers.
const SLACK_BYTES: u64 = 32 << 20;
const SLACK_DESCRIPTORS: usize = 40;

#[derive(Clone, Copy)]
pub struct Footprint {
    bytes: u64,
    descriptors: usize,
}

impl Footprint {
    pub fn of(pid: u32) -> Self {
        Self {
            bytes: process::resident_bytes(pid).unwrap(),
            descriptors: process::descriptors(pid).unwrap(),
        }
    }

    /// Leaves out descriptors that are accounted for.
    pub fn without_descriptors(mut self, count: usize) -> Self {
        self.descriptors = self.descriptors.saturating_sub(count);
        self
    }

    /// It has not grown since.
    #[track_caller]
    pub fn is_no_larger_than(self, before: Self) {
        let is_larger = self.bytes > before.bytes + SLACK_BYTES
            || self.descriptors > before.descriptors + SLACK_DESCRIPTORS;
        assert!(!is_larger, "grown from {before} to {self}");
    }
}

impl fmt::Display for Footprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { bytes, descriptors } = self;
        write!(f, "{} MiB, {descriptors} descriptors", bytes >> 20)
    }
}
