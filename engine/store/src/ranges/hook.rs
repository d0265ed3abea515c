//! The apply hook, through which an archive follows the store.

use std::ops::Range;

use super::Changes;
use crate::db::Entry;
use crate::{MaybeSend, MaybeSync};

/// An entry that has taken effect.
pub struct Journaled {
    pub range: u32,
    pub index: u64,
    pub time_ms: u64,
    /// Where its commands lie in the journal of its step, if that was wanted.
    pub commands: Option<Range<usize>>,
    /// The number of keys that it has set or removed.
    pub keys: u64,
    /// Whether it deletes ranges of keys. Then it is the last of its step.
    pub clears: bool,
}

/// Receives what entries do, in the order in which they are applied.
///
/// No method waits. Where the store has to wait for the hook it checks a condition after each
/// [`Context::notify`](crate::db::Context::notify), which the hook calls whenever it has made progress.
/// The hook can therefore be a trait object, and the archive is compiled separately from the store.
pub trait ApplyHook: MaybeSend + MaybeSync {
    /// Whether the hook wants the journal of a range's entries.
    fn wants_journal(&self, range: u32) -> bool;

    /// Whether an entry may be applied now.
    fn is_ready_for(&self, range: u32, entry: &Entry) -> bool;

    /// Begins an atomic batch at this time, unless one is open. False if it is not ready for that.
    fn try_begin_batch(&self, time_ms: u64) -> bool;

    /// Called when the store starts to wait for one of the two above.
    fn hurry(&self);

    /// Called before an entry takes effect that deletes ranges of keys, if its journal is wanted.
    fn before_clear(&self, range: u32, entry: &Entry, changes: &Changes);

    /// The same for an entry whose journal [has placeholders](Changes::has_placeholders).
    fn before_placeholders(&self, range: u32, entry: &Entry, changes: &Changes);

    /// Called after the entries of a step have taken effect.
    fn applied(&self, entries: &[Journaled], journal: &[u8]);

    /// Called after each step that does not end within an atomic batch.
    fn end_batch(&self);

    /// Called before ranges are replaced, each with whether that adds or removes keys. Returns a position that has to
    /// be synced first.
    fn before_replace(&self, ranges: &[(u32, bool)]) -> u64;

    /// Called after a range was replaced by its state at `index`.
    fn replaced(&self, range: u32, index: u64);

    /// The position after everything that the hook has received. A flush waits until it is synced, so that the hook
    /// has every entry that the log no longer has.
    fn position(&self) -> u64;

    /// Asks for a sync up to a position.
    fn request_sync(&self, position: u64);

    /// Whether everything up to a position is synced, or never will be.
    fn is_synced(&self, position: u64) -> bool;

    /// Called when background tasks are asked to end.
    fn stop(&self);
}
