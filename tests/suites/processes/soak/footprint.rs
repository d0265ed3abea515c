//! A server's memory and file descriptor usage, for detecting leaks.

use std::fmt;

use trilith_tests::process;

/// The tolerance for transient usage by compactions, their files, and buffers.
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
            descriptors: process::open_descriptors(pid).unwrap(),
        }
    }

    /// Excludes descriptors that the caller checks separately.
    pub fn without_descriptors(mut self, count: usize) -> Self {
        self.descriptors = self.descriptors.saturating_sub(count);
        self
    }

    /// Asserts that usage has not grown beyond the slack since `before`.
    #[track_caller]
    pub fn assert_no_growth(self, before: Self) {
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
