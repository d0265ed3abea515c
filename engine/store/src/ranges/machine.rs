//! The state machine that interprets the log entries of ranges.
//!
//! The store logs and orders entries, and waits until they are durable; a [`Machine`] defines their effect on the state. It
//! runs at apply, in log order, on every replica and again on replay, so it must be a deterministic function of the state,
//! the entry's timestamp and the entry's seed.

use super::{Changes, Records};
use crate::abort::Abort;
use crate::db::Entry;
use crate::storage::{MaybeSend, MaybeSync};

/// Key counts, or a change in them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// The number of keys, including expired keys that have not been removed yet.
    pub keys: i64,
    /// The number of keys that have a deadline.
    pub with_deadline: i64,
}

impl Counts {
    /// Returns the field-wise sum.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self {
            keys: self.keys + other.keys,
            with_deadline: self.with_deadline + other.with_deadline,
        }
    }

    /// Returns the field-wise difference.
    #[must_use]
    pub fn minus(self, other: Self) -> Self {
        Self {
            keys: self.keys - other.keys,
            with_deadline: self.with_deadline - other.with_deadline,
        }
    }
}

/// An entry that is about to be applied.
#[derive(Clone, Copy)]
pub struct ApplyInput<'a> {
    /// The entry.
    pub entry: &'a Entry,
    /// The entry's range.
    pub range: u32,
    /// Whether the archive needs the entry's commands.
    pub is_archived: bool,
}

/// A deterministic state machine that executes log entries.
pub trait Machine: MaybeSend + MaybeSync + 'static {
    /// The reply that an entry's submitter receives.
    type Reply: MaybeSend + 'static;

    /// The requests from which a [`Submission`](super::Submission)'s entries were encoded, with space for the replies.
    type Requests: Default + MaybeSend + 'static;

    /// An entry's effect on the state machine's own in-memory state.
    type Summary: Clone + Default + MaybeSend + MaybeSync;

    /// Executes an entry: reads from `state`, and writes to `changes`. It is called again after an abort, so it must have
    /// no other side effect. `requests` may be used to skip decoding the entry, but must not change the result.
    ///
    /// # Errors
    /// Any error from `state`, or `Failed` for an invalid entry, which stops the store.
    fn apply(
        &self,
        input: ApplyInput<'_>,
        requests: Option<&Self::Requests>,
        state: &impl Records,
        changes: &mut Changes,
    ) -> Result<(Self::Reply, Self::Summary), Abort>;

    /// The [hash](crate::record::hash_key) of a record that an entry is likely to read, which is then prefetched.
    fn predicted_key_hash(_range: u32, _entry: &Entry) -> Option<u64> {
        None
    }

    /// Delivers the reply to a submission's next entry, and runs the reads that follow it on `state`, if given. Returns
    /// whether the state must be pinned for the remaining reads.
    fn deliver_reply(
        requests: &mut Self::Requests,
        reply: Option<Self::Reply>,
        state: Option<&impl Records>,
    ) -> bool;

    /// Called once the changes of an entry have taken effect.
    fn on_applied(&self, summary: Self::Summary, change: Counts);

    /// Whether any listener needs [`Machine::notify_listeners`]. Checked for each apply batch.
    fn has_listeners(&self) -> bool;

    /// Delivers the events of entries that have become visible. Called only while there are listeners.
    fn notify_listeners(&self, events: &[u8]);

    /// Called when a range's keys have changed without an entry: its state was replaced, or removed from this node.
    fn on_replaced(&self, range: u32);

    /// Whether this replica is the only voter in `configuration`, so that every entry in its log is committed.
    fn is_sole_voter(&self, range: u32, node: u64, incarnation: u128, configuration: &[u8])
    -> bool;

    /// Returns the range to which a record's key belongs.
    fn range_of(key: &[u8]) -> u32;

    /// Whether a record represents a user-visible key.
    fn is_key(key: &[u8]) -> bool;

    /// Adjusts the key counts for a change that no entry made, such as adding or removing a whole range.
    fn adjust_counts(&self, change: Counts);
}
