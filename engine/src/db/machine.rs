//! What a log entry does, for entries that are not plain batches.
//!
//! The store logs and orders entries and waits until they are durable; a machine says what one does to the state. It
//! runs at apply, in log order, on every replica and again on replay, so it must be a function of the state, the
//! entry's time and the entry's seed, and of nothing else.

use super::changes::{Action, Changes};
use super::conditional::Conditional;
use super::entry::Entry;
use super::lookups::{Meta, Records};
use super::ranges::Span;
use crate::Error;
use crate::halt::Halt;
use crate::record::ValueType;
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

    /// What an entry changes in the machine itself.
    type Summary: Clone + Default + MaybeSend + MaybeSync;

    /// Carries an entry out: reads the state `below`, and writes into `changes`. Called again from the start if it is
    /// halted, so it must have no other effect.
    ///
    /// # Errors
    /// Those that `below` gives, and `Failed` for an entry that makes no sense: that stops the store.
    fn apply(
        &self,
        next: Applicable<'_>,
        below: &impl Records,
        changes: &mut Changes,
    ) -> Result<(Self::Reply, Self::Summary), Halt>;

    /// Called once the changes of an entry have taken effect, before anything else is applied.
    fn applied(&self, summary: Self::Summary, change: Counts) {
        let _ = (summary, change);
    }

    /// Whether [`Machine::watched`] is to be called. Checked for each entry.
    fn is_watched(&self) -> bool {
        false
    }

    /// Hands back the events of entries that have become visible. Called only while the machine is watched.
    fn watched(&self, events: &[u8]) {
        let _ = events;
    }

    /// Keys of a range have changed by no entry: its state was replaced or has left this node. Called only while the
    /// machine is watched.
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

    /// Reports keys that came or went with a whole range, by no entry.
    fn recount(&self, change: Counts) {
        let _ = change;
    }

    /// Whether the archive records what entries of a range do.
    fn is_archived(&self, range: u32) -> bool {
        let _ = range;
        false
    }

    /// The database and the client's key whose value lies at the internal key `place`: the archive names them.
    fn key_of<'a>(&self, place: &'a [u8]) -> Option<(u8, &'a [u8])> {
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

    fn apply(
        &self,
        Applicable { entry, .. }: Applicable<'_>,
        below: &impl Records,
        changes: &mut Changes,
    ) -> Result<(bool, ()), Halt> {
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
        let now_ms = entry.time_ms;
        let found = below.get(conditional.key)?;
        let found = found.filter(|(_, meta)| meta.deadline_ms == 0 || meta.deadline_ms > now_ms);
        if found.as_ref().map(|(value, _)| &value[..]) != conditional.expected {
            return Ok((false, ()));
        }
        let meta = Meta {
            of: ValueType::BYTES,
            deadline_ms: conditional.deadline_ms,
        };
        let put = |value| Action::Put(entry.payload().slice_ref(value), meta);
        changes.push(
            conditional.key,
            conditional.value.map_or(Action::Delete, put),
        );
        Ok((true, ()))
    }
}
