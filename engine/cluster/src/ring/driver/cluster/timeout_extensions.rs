//! Extends timeouts while large values are in transit (rule 7).
//!
//! Heartbeats are delayed while such a value is copied, sent and stored. An election would discard the write, and
//! retrying the write would cause another election. The sender therefore first requests a timeout extension from every
//! member, in proportion to the size.

use parking_lot::Mutex;

use trilith_store::sorted::SortedMap;

/// The size from which a transfer extends timeouts. Smaller transfers complete well within an election timeout.
pub const LARGE_TRANSFER_BYTES: usize = 4 << 20;
const MAX_EXTENSION_MS: u64 = 30_000;
/// A leader's silence is attributed to a transfer if it starts at most this long before the request to extend timeouts.
const SILENCE_WINDOW_BEFORE_MS: u64 = 200;
/// A leader's silence is attributed to a transfer if it starts at most this long after the request to extend timeouts.
const SILENCE_WINDOW_AFTER_MS: u64 = 500;
/// Client requests wait this much longer than followers, so that they outlast an election.
const ELECTION_MARGIN_MS: u64 = 2_000;

/// The timeout extensions that this node grants and needs. They do not accumulate, so continuous large writes cannot mask a
/// failure.
#[derive(Default)]
pub struct TimeoutExtensions {
    /// Maps each timeout extension, in milliseconds, to the time window in which a leader's silence must start to qualify.
    granted: SortedMap<u64, (u64, u64)>,
    /// The sizes of the large writes in progress for this node's clients.
    pub writes: Vec<usize>,
}

/// A large write in progress. Its timeout extension is renewed until the guard is dropped.
pub struct LargeWrite<'a> {
    pub(super) extensions: &'a Mutex<TimeoutExtensions>,
    pub(super) bytes: usize,
}

impl Drop for LargeWrite<'_> {
    fn drop(&mut self) {
        let writes = &mut self.extensions.lock().writes;
        if let Some(index) = writes.iter().position(|&bytes| bytes == self.bytes) {
            writes.swap_remove(index);
        }
    }
}

impl TimeoutExtensions {
    pub fn grant(&mut self, extension_ms: u64, now_ms: u64) {
        let extension_ms = extension_ms.min(MAX_EXTENSION_MS);
        let from_ms = now_ms.saturating_sub(SILENCE_WINDOW_BEFORE_MS);
        let period = self.granted.entry(extension_ms).or_insert((from_ms, 0));
        period.1 = now_ms + SILENCE_WINDOW_AFTER_MS;
    }

    /// Returns the current extension of leaders' and client requests' timeouts.
    pub fn current_ms(&mut self, now_ms: u64) -> u64 {
        (self.granted)
            .retain(|extension_ms, (_, to_ms)| now_ms < *to_ms + extension_ms + ELECTION_MARGIN_MS);
        self.granted.keys().copied().max().unwrap_or(0)
    }

    /// Returns the extension of followers' timeouts for a leader last seen at `last_seen_ms`.
    pub fn follower_extension_ms(&self, last_seen_ms: u64) -> u64 {
        let granted = self.granted.iter();
        let covering = granted.filter(|(_, period)| (period.0..=period.1).contains(&last_seen_ms));
        covering
            .map(|(&extension_ms, _)| extension_ms)
            .max()
            .unwrap_or(0)
    }
}
