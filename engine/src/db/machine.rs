//! What a log entry does, for entries that are not plain batches.
//!
//! The store logs and orders entries and waits until they are durable; a machine says what one does to the state. It
//! runs at apply, in log order, on every replica and again on replay, so it must be a function of the state, the
//! entry's time and the entry's seed, and of nothing else.

use super::changes::Changes;
use super::conditional::Conditional;
use super::entry::Entry;
use super::lookups::{Halt, Meta};
use super::ranges::Span;
use super::watch::Change;
use crate::record::ValueType;
use crate::storage::{MaybeSend, MaybeSync};
use crate::{Error, Runtime, Storage};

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

/// Interprets entries. See the module.
pub trait Machine: MaybeSend + MaybeSync + 'static {
    /// What the submitter gets.
    type Reply: MaybeSend + 'static;

    /// What an entry changes in the machine itself.
    type Summary: Clone + Default + MaybeSend + MaybeSync;

    /// Carries an entry out: reads through `changes`, writes into it. Called again from the start if it is halted, so
    /// it must touch nothing but `changes`.
    ///
    /// # Errors
    /// Those that `changes` gives, and `Failed` for an entry that makes no sense: that stops the store.
    fn apply<S: Storage, R: Runtime>(
        &self,
        entry: &Entry,
        changes: &mut Changes<'_, S, R, Self>,
    ) -> Result<Self::Reply, Halt>
    where
        Self: Sized;

    /// Called once the changes of an entry have taken effect, before anything else is applied.
    fn applied(&self, summary: Self::Summary) {
        let _ = summary;
    }

    /// Whether [`Machine::watched`] is to be called. Checked for each entry.
    fn is_watched(&self) -> bool {
        false
    }

    /// Reports what an entry of a range has done. Called only while the machine is watched.
    fn watched(&self, range: u32, entry: &Entry, changes: &mut dyn Iterator<Item = Change<'_>>) {
        let _ = (range, entry, changes);
    }

    /// Keys of a range have changed without being named: all were removed, or its state was replaced or has left this
    /// node. Called only while the machine is watched.
    fn watched_all(&self, range: u32) {
        let _ = range;
    }

    /// Whether there are stores with this machine whose log is that of replicated ranges. Where there are none, a
    /// module that embeds the store does not contain their code.
    const HAS_RANGES: bool = true;

    /// Whether everything in the log of a range's replica is committed, as no other node votes in its configuration.
    fn commits_alone(
        &self,
        range: u32,
        node: u64,
        incarnation: u128,
        configuration: &[u8],
    ) -> bool {
        let _ = (range, node, incarnation, configuration);
        false
    }

    /// Where the keys of a range lie.
    fn span(range: u32) -> Span {
        let _ = range;
        Span::ALL
    }

    /// The range whose key lies at `place`.
    fn range_of(place: &[u8]) -> u32 {
        let _ = place;
        0
    }

    /// What an entry changes in the counts of its range.
    fn counted(summary: &Self::Summary) -> Counts {
        let _ = summary;
        Counts::default()
    }

    /// Reports keys that came or went with a whole range, by no entry.
    fn recount(&self, change: Counts) {
        let _ = change;
    }

    /// Whether the archive records what entries of a range do.
    fn is_archived(&self, range: u32) -> bool {
        let _ = range;
        false
    }

    /// The client's key whose value lies at the internal key `place`, if there is one: the archive names it.
    fn key_of<'a>(&self, place: &'a [u8]) -> Option<&'a [u8]> {
        let _ = place;
        None
    }

    /// Whether compaction may drop what has expired by the host's clock. A machine that counts its keys
    /// removes them itself.
    fn expires_in_compaction(&self) -> bool {
        true
    }
}

/// The machine of a store that takes only batches, and [`Db::compare_and_set`](super::Db::compare_and_set).
#[derive(Clone, Copy, Debug, Default)]
pub struct BatchesOnly;

impl Machine for BatchesOnly {
    /// Whether the condition held.
    type Reply = bool;
    type Summary = ();

    const HAS_RANGES: bool = false;

    fn apply<S: Storage, R: Runtime>(
        &self,
        entry: &Entry,
        changes: &mut Changes<'_, S, R, Self>,
    ) -> Result<bool, Halt> {
        let Some(conditional) = Conditional::decode(entry.payload()) else {
            let error = Error::corrupt(
                "applying an entry",
                format!(
                    "entry {} is not a batch: this store was written by a node",
                    entry.index
                ),
            );
            return Err(error.into());
        };
        let now_ms = changes.now_ms();
        let found = changes.get(conditional.key)?;
        let found = found.filter(|(_, meta)| meta.deadline_ms == 0 || meta.deadline_ms > now_ms);
        if found.as_ref().map(|(value, _)| &value[..]) != conditional.expected {
            return Ok(false);
        }
        let key = entry.payload().slice_ref(conditional.key);
        match conditional.value {
            Some(value) => {
                let value = entry.payload().slice_ref(value);
                let meta = Meta {
                    of: ValueType::BYTES,
                    deadline_ms: conditional.deadline_ms,
                };
                changes.put(key, value, meta);
            }
            None => changes.delete(key),
        }
        Ok(true)
    }
}
