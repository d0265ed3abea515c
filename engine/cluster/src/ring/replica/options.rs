//! A replica's timeouts and limits.

use super::Mutation;

/// A message's retransmission timeout grows by one heartbeat interval per this many bytes. Retransmitting a large entry that
/// is still in transit would only delay it further.
pub(super) const BYTES_PER_HEARTBEAT: usize = 1 << 20;

/// A replica's timeouts and limits. All members of a range should use the same values.
#[derive(Clone, Debug)]
pub struct Options {
    /// A leader's heartbeat interval. All leaders on a node send their heartbeats at the same time, so that they share
    /// packets.
    pub heartbeat_interval_ms: u64,
    /// The election timeout. A follower without a leader campaigns after a random wait of one to two timeouts, plus a
    /// quarter of a timeout for each voter ahead of it in the order of preference. A leader steps down after one timeout
    /// without a quorum.
    pub election_timeout_ms: u64,
    /// A leader steps down if its own append is not durable within this time.
    pub append_timeout_ms: u64,
    /// A read is rejected if it is not confirmed within this time. The client may retry it on another node.
    pub read_timeout_ms: u64,
    /// The size of the applied entries that are retained in memory for lagging followers.
    pub retained_bytes: usize,
    /// The maximum size of uncommitted entries.
    pub max_uncommitted_bytes: usize,
    /// The maximum size of the committed entries that a follower has been sent but has not applied. The same amount is
    /// retained in memory for a follower that is receiving a snapshot.
    pub max_unapplied_bytes: usize,
    /// The size of the records that one scrub (consistency check) compares across replicas.
    pub scrub_bytes: u64,
    /// Whether commits are announced immediately, for followers that serve clients. Needs semantics version 4 (release
    /// 0.2.0) on every member.
    pub announces_commits: bool,
    /// The maximum size of the entries in one message.
    pub max_message_bytes: usize,
    /// The maximum number of append messages in flight to one follower.
    pub max_inflight: usize,
    /// A leader hands over if its clock differs from the members' median by more than this.
    pub max_skew_ms: u64,
    /// Whether all events are traced, rather than only those that operators must see.
    pub trace: bool,
    /// Whether each replica checks its invariants after every change. By default, only this crate's tests do.
    #[cfg(not(target_os = "unknown"))]
    pub checks: super::InvariantChecks,
    /// The deliberate bug to enable, in tests.
    #[cfg(any(test, feature = "mutations"))]
    pub mutation: Option<Mutation>,
}

impl Options {
    /// Whether this mutation is enabled. Constant false without the feature `mutations`, so that the compiler removes
    /// the code that depends on it.
    #[inline(always)]
    pub fn has_mutation(&self, mutation: Mutation) -> bool {
        #[cfg(any(test, feature = "mutations"))]
        let enabled = self.mutation;
        #[cfg(not(any(test, feature = "mutations")))]
        let enabled = None;
        enabled == Some(mutation)
    }

    /// The extra time allowed for transferring a message of this size.
    pub fn transfer_ms(&self, bytes: u64) -> u64 {
        (bytes / BYTES_PER_HEARTBEAT as u64).saturating_mul(self.heartbeat_interval_ms)
    }
}

impl Default for Options {
    fn default() -> Self {
        Self {
            heartbeat_interval_ms: 100,
            election_timeout_ms: 400,
            append_timeout_ms: 400,
            read_timeout_ms: 2_000,
            retained_bytes: 1 << 20,
            max_uncommitted_bytes: 16 << 20,
            max_unapplied_bytes: 16 << 20,
            scrub_bytes: 8 << 20,
            announces_commits: false,
            max_message_bytes: 256 << 10,
            max_inflight: 64,
            max_skew_ms: 500,
            trace: false,
            #[cfg(not(target_os = "unknown"))]
            checks: super::InvariantChecks::default(),
            #[cfg(any(test, feature = "mutations"))]
            mutation: None,
        }
    }
}
