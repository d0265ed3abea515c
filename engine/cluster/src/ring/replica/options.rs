//! How a range behaves: its times and bounds.

use super::Mutation;

/// A message is given one more heartbeat to be stored for each so many bytes. Copies of a large entry that is still on
/// its way would only delay it further.
pub(super) const BYTES_PER_HEARTBEAT: usize = 1 << 20;

/// Times and bounds of a range. All of its members should have the same.
#[derive(Clone, Debug)]
pub struct Options {
    /// Heartbeat interval of a leader. All leaders of a node send theirs at the same moments, so that one packet
    /// carries them.
    pub heartbeat_ms: u64,
    /// A replica that has not heard a leader for so long, and up to twice that by chance, campaigns. A leader that is
    /// not confirmed for so long steps down.
    pub election_ms: u64,
    /// A leader whose own append is not durable after so long steps down.
    pub append_ms: u64,
    /// A read that has not been confirmed by then is refused: the client may send it to another node.
    pub read_ms: u64,
    /// Bytes of applied entries that are kept for followers that lag.
    pub keep_bytes: usize,
    /// Bytes of entries that may wait to be committed.
    pub uncommitted_bytes: usize,
    /// Bytes of committed entries that a follower may have been sent and not yet applied. As many are kept in memory
    /// for a follower that receives a snapshot.
    pub unapplied_bytes: usize,
    /// Bytes of records that one scrub compares.
    pub scrub_bytes: u64,
    /// Whether followers learn of a commit at once, as they serve clients. Every member must know semantics 4.
    pub announces_commits: bool,
    /// Bytes of entries in one message.
    pub message_bytes: usize,
    /// Messages to one follower that may be under way.
    pub inflight: usize,
    /// Leaders hand over when their clock is off the members' median by more than this.
    pub skew_ms: u64,
    /// Whether all events are traced, and not only those that operators have to see.
    pub trace: bool,
    /// Whether each replica checks its invariants after every change. By default, only this crate's tests do.
    #[cfg(not(target_os = "unknown"))]
    pub checks: super::InvariantChecks,
    /// A rule to break, in tests.
    #[cfg(any(test, feature = "mutations"))]
    pub mutation: Option<Mutation>,
}

impl Options {
    /// Whether this mutation is enabled. Constant false without the feature `mutations`, so that the compiler removes
    /// the code that depends on it.
    #[inline(always)]
    pub fn breaks(&self, mutation: Mutation) -> bool {
        #[cfg(any(test, feature = "mutations"))]
        let enabled = self.mutation;
        #[cfg(not(any(test, feature = "mutations")))]
        let enabled = None;
        enabled == Some(mutation)
    }

    /// The time that a message of this size is allowed beyond that of a small one.
    pub fn transfer_ms(&self, bytes: u64) -> u64 {
        (bytes / BYTES_PER_HEARTBEAT as u64).saturating_mul(self.heartbeat_ms)
    }
}

impl Default for Options {
    fn default() -> Self {
        Self {
            heartbeat_ms: 100,
            election_ms: 400,
            append_ms: 400,
            read_ms: 2_000,
            keep_bytes: 1 << 20,
            uncommitted_bytes: 16 << 20,
            unapplied_bytes: 16 << 20,
            scrub_bytes: 8 << 20,
            announces_commits: false,
            message_bytes: 256 << 10,
            inflight: 64,
            skew_ms: 500,
            trace: false,
            #[cfg(not(target_os = "unknown"))]
            checks: super::InvariantChecks::default(),
            #[cfg(any(test, feature = "mutations"))]
            mutation: None,
        }
    }
}
