//! Extends timeouts while large values are in transit (rule 7).
//!
//! Heartbeats wait while such a value is copied, sent and stored. An election would discard the write, and its retry
//! would cause the next one. So the sender first asks every member for *slack*, in proportion to the size.

use parking_lot::Mutex;

use trilith_store::sorted::SortedMap;

/// Less than this is transferred well within an election timeout.
pub const LARGE_BYTES: usize = 4 << 20;
const MAX_SLACK_MS: u64 = 30_000;
/// A leader's silence is put down to a transfer if it begins at most this long before the request for slack,
const SILENCE_BEFORE_MS: u64 = 200;
/// or this long after it.
const SILENCE_AFTER_MS: u64 = 500;
/// Clients' requests wait this much longer than the followers, so that they outlast the election.
const ELECTION_MS: u64 = 2_000;

/// The slack that this node grants and needs. Amounts do not add up, so steady large writes cannot hide a failure.
#[derive(Default)]
pub struct Slack {
    /// For each amount, the period in which a silence may begin.
    granted: SortedMap<u64, (u64, u64)>,
    /// The sizes of the large writes that this node's clients wait for.
    pub writes: Vec<usize>,
}

/// A large write in progress. Its slack is renewed until this is dropped.
pub struct LargeWrite<'a> {
    pub(super) slack: &'a Mutex<Slack>,
    pub(super) bytes: usize,
}

impl Drop for LargeWrite<'_> {
    fn drop(&mut self) {
        let writes = &mut self.slack.lock().writes;
        if let Some(index) = writes.iter().position(|&bytes| bytes == self.bytes) {
            writes.swap_remove(index);
        }
    }
}

impl Slack {
    pub fn grant(&mut self, slack_ms: u64, now_ms: u64) {
        let slack_ms = slack_ms.min(MAX_SLACK_MS);
        let from_ms = now_ms.saturating_sub(SILENCE_BEFORE_MS);
        let period = self.granted.entry(slack_ms).or_insert((from_ms, 0));
        period.1 = now_ms + SILENCE_AFTER_MS;
    }

    /// How much longer leaders and clients' requests wait.
    pub fn current_ms(&mut self, now_ms: u64) -> u64 {
        (self.granted).retain(|slack_ms, (_, to_ms)| now_ms < *to_ms + slack_ms + ELECTION_MS);
        self.granted.keys().copied().max().unwrap_or(0)
    }

    /// How much longer followers wait for a leader that was last heard at this time.
    pub fn for_silence_since(&self, heard_ms: u64) -> u64 {
        let granted = self.granted.iter();
        let covering = granted.filter(|(_, period)| (period.0..=period.1).contains(&heard_ms));
        covering.map(|(&slack_ms, _)| slack_ms).max().unwrap_or(0)
    }
}
