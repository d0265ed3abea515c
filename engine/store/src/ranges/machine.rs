//! What the log entries of ranges do.
//!
//! The store logs and orders entries and waits until they are durable; a machine says what one does to the state. It
//! runs at apply, in log order, on every replica and again on replay, so it must be a function of the state, the
//! entry's time and the entry's seed, and of nothing else.

use super::{Changes, Records};
use crate::db::Entry;
use crate::halt::Halt;
use crate::storage::{MaybeSend, MaybeSync};

/// How many keys there are, or by how many a change moves that.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Keys, those that have expired and are yet to be removed included.
    pub keys: i64,
    /// Those of them that expire.
    pub with_deadline: i64,
}

impl Counts {
    /// The sum of both.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self {
            keys: self.keys + other.keys,
            with_deadline: self.with_deadline + other.with_deadline,
        }
    }

    /// By how much this is more than `other`.
    #[must_use]
    pub fn less(self, other: Self) -> Self {
        Self {
            keys: self.keys - other.keys,
            with_deadline: self.with_deadline - other.with_deadline,
        }
    }
}

/// An entry that is about to be applied.
#[derive(Clone, Copy)]
pub struct Applicable<'a> {
    /// The entry.
    pub entry: &'a Entry,
    /// Its range.
    pub range: u32,
    /// Whether the archive wants its commands.
    pub is_archived: bool,
}

/// Interprets entries. See the module.
pub trait Machine: MaybeSend + MaybeSync + 'static {
    /// What the submitter gets.
    type Reply: MaybeSend + 'static;

    /// What the entries of a [`Submission`](super::Submission) were made from, with room for the replies.
    type Requests: Default + MaybeSend + 'static;

    /// What an entry changes in the machine itself.
    type Summary: Clone + Default + MaybeSend + MaybeSync;

    /// Carries an entry out: reads the state `below`, and writes into `changes`. Called again from the start if it is
    /// halted, so it must have no other effect. `requests` may save it decoding the entry, and must not change the result.
    ///
    /// # Errors
    /// Those that `below` gives, and `Failed` for an entry that makes no sense: that stops the store.
    fn apply(
        &self,
        next: Applicable<'_>,
        requests: Option<&Self::Requests>,
        below: &impl Records,
        changes: &mut Changes,
    ) -> Result<(Self::Reply, Self::Summary), Halt>;

    /// The [hash](crate::record::hash_key) of a record that an entry is likely to read, which is then prefetched.
    fn likely_hash(_range: u32, _entry: &Entry) -> Option<u64> {
        None
    }

    /// Takes the reply to the next entry of a submission, and runs the reads that follow it on `state`, if that is
    /// given. Returns whether the state has to be pinned for reads that are left.
    fn answer(
        requests: &mut Self::Requests,
        reply: Option<Self::Reply>,
        state: Option<&impl Records>,
    ) -> bool;

    /// Called once the changes of an entry have taken effect.
    fn applied(&self, summary: Self::Summary, change: Counts);

    /// Whether [`Machine::watched`] is to be called. Checked for each step.
    fn is_watched(&self) -> bool;

    /// Hands back the events of entries that have become visible. Called only while the machine is watched.
    fn watched(&self, events: &[u8]);

    /// Keys of a range have changed by no entry: its state was replaced or has left this node.
    fn replaced(&self, range: u32);

    /// Whether everything in the log of a range's replica is committed, as no other node votes in its configuration.
    fn commits_alone(&self, range: u32, node: u64, incarnation: u128, configuration: &[u8])
    -> bool;

    /// The range whose key lies at `key`.
    fn range_of(key: &[u8]) -> u32;

    /// Whether a record is that of a user's key.
    fn is_key(key: &[u8]) -> bool;

    /// Reports keys that came or went with a whole range, by no entry.
    fn recount(&self, change: Counts);
}
