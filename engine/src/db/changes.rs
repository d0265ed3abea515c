//! What a machine's entry reads and writes while it is applied.

use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use hashbrown::HashMap;

use super::lookups::{Halt, Lookups, Meta};
use super::machine::{Counts, Machine};
use super::ranges::Span;
use super::read::Known;
use crate::record::{ValueType, hash_key};
use crate::{Runtime, Storage};

/// From so many writes on they are looked up in a map.
const MANY: usize = 32;

/// One write of an entry.
#[derive(Clone, Debug)]
pub(crate) enum Write {
    Put {
        key: Bytes,
        value: Bytes,
        of: ValueType,
        deadline_ms: u64,
    },
    Delete {
        key: Bytes,
    },
    DeleteRange {
        start: Bytes,
        end: Option<Bytes>,
    },
}

impl Write {
    /// What this write leaves of `key`, if it concerns the key.
    fn leaves(&self, key: &[u8]) -> Option<Option<(&Bytes, Meta)>> {
        match self {
            Self::Put {
                key: other,
                value,
                of,
                deadline_ms,
            } => (other == key).then_some(Some((
                value,
                Meta {
                    of: *of,
                    deadline_ms: *deadline_ms,
                },
            ))),
            Self::Delete { key: other } => (other == key).then_some(None),
            Self::DeleteRange { start, end } => {
                let covers = key >= &start[..] && end.as_ref().is_none_or(|end| key < &end[..]);
                covers.then_some(None)
            }
        }
    }
}

/// The part of the keys that a replicated range's entry is confined to, and the number of keys in it.
#[derive(Clone, Debug)]
pub(crate) struct Scope {
    pub span: Span,
    pub counts: Counts,
}

/// The state as of the entry before, with the entry's own writes over it.
pub struct Changes<'a, S: Storage, R: Runtime, M: Machine> {
    below: &'a Lookups<'a, S, R, M>,
    now_ms: u64,
    /// In order. Mostly few, and then a list is faster than a map.
    writes: Vec<Write>,
    /// Where the last write to each key is among them, once they are many.
    places: HashMap<Bytes, usize, foldhash::fast::FixedState>,
    /// Where the writes are that delete ranges.
    ranges: Vec<usize>,
    summary: M::Summary,
    scope: Option<Scope>,
    /// The key that was last assumed to be absent.
    unseen: Option<Bytes>,
    /// The writes to such keys, by their place.
    blind: Vec<u64>,
}

impl<'a, S: Storage, R: Runtime, M: Machine> Changes<'a, S, R, M> {
    pub(crate) fn new(below: &'a Lookups<'a, S, R, M>, now_ms: u64) -> Self {
        Self {
            below,
            now_ms,
            writes: Vec::new(),
            places: HashMap::default(),
            ranges: Vec::new(),
            summary: M::Summary::default(),
            scope: None,
            unseen: None,
            blind: Vec::new(),
        }
    }

    /// The same, for an entry that is confined to a part of the keys.
    pub(crate) fn within(mut self, scope: Scope) -> Self {
        self.scope = Some(scope);
        self
    }

    /// The part of the keys that the entry is confined to; `None`: all.
    pub(crate) fn scope(&self) -> Option<&Scope> {
        self.scope.as_ref()
    }

    /// The entry's time, in milliseconds since the Unix epoch.
    pub fn now_ms(&self) -> u64 {
        self.now_ms
    }

    /// The value of `key`, expired or not; `None` if it is not there.
    ///
    /// # Errors
    /// Those of [`Halt`].
    pub fn get(&mut self, key: &[u8]) -> Result<Option<(Bytes, Meta)>, Halt> {
        if let Some(written) = self.written(key) {
            return Ok(written.map(|(value, meta)| (value.clone(), meta)));
        }
        self.count_read();
        self.below.get(key)
    }

    /// What is stored of `key` besides its value, expired or not; `None` if it is not there.
    ///
    /// # Errors
    /// As [`Self::get`].
    pub fn meta(&mut self, key: &[u8]) -> Result<Option<Meta>, Halt> {
        if let Some(written) = self.written(key) {
            return Ok(written.map(|(_, meta)| meta));
        }
        self.count_read();
        self.below.meta(key)
    }

    fn count_read(&self) {
        let counters = &self.below.core().counters;
        counters.apply_reads.fetch_add(1, Relaxed);
    }

    /// As [`Self::meta`], for a machine that is about to write or delete `key` and needs the answer for its counts
    /// only. While a node's log is replayed a key that memory does not know is assumed to be absent, and counted later.
    ///
    /// # Errors
    /// As [`Self::get`].
    pub fn meta_to_count(&mut self, key: &[u8]) -> Result<Option<Meta>, Halt> {
        let core = self.below.core();
        if core.log.replaying.load(Relaxed)
            && self.written(key).is_none()
            && core.log.blind_writes.are_open()
            && !core.tree.unflushed_ranges.any()
        {
            let known = core.known(hash_key(key), key, self.below.seq(), &mut Vec::new())?;
            match known {
                Known::Here { of, deadline_ms }
                | Known::Separated {
                    of, deadline_ms, ..
                } => {
                    return Ok(Some(Meta { of, deadline_ms }));
                }
                Known::Absent => return Ok(None),
                Known::Cold => {
                    self.unseen = Some(Bytes::copy_from_slice(key));
                    return Ok(None);
                }
                Known::Older => {}
            }
        }
        self.meta(key)
    }

    /// Whether [`Self::meta_to_count`] has just assumed that `key` is absent.
    pub fn is_unseen(&self, key: &[u8]) -> bool {
        self.unseen.as_ref().is_some_and(|unseen| unseen == key)
    }

    /// Fails unless the counts of all ranges are exact.
    ///
    /// # Errors
    /// `Uncounted`.
    pub fn check_counted(&self) -> Result<(), Halt> {
        match self.below.core().log.blind_writes.are_open() {
            true => Err(Halt::Uncounted),
            false => Ok(()),
        }
    }

    /// What this entry has already done to `key`, if anything.
    fn written(&self, key: &[u8]) -> Option<Option<(&Bytes, Meta)>> {
        if self.places.is_empty() {
            let mut writes = self.writes.iter().rev();
            return writes.find_map(|write| write.leaves(key));
        }
        let last = self.places.get(key).copied();
        let ranges = self.ranges.iter().copied();
        let mut newest: Vec<usize> = last.into_iter().chain(ranges).collect();
        newest.sort_unstable();
        let mut newest = newest.into_iter().rev();
        newest.find_map(|place| self.writes[place].leaves(key))
    }

    /// Sets `key`.
    pub fn put(&mut self, key: impl Into<Bytes>, value: Bytes, meta: Meta) {
        let key = key.into();
        self.note(&key);
        self.writes.push(Write::Put {
            key,
            value,
            of: meta.of,
            deadline_ms: meta.deadline_ms,
        });
    }

    /// Removes `key`.
    pub fn delete(&mut self, key: impl Into<Bytes>) {
        let key = key.into();
        self.note(&key);
        self.writes.push(Write::Delete { key });
    }

    /// Indexes the next write.
    fn note(&mut self, key: &Bytes) {
        let place = self.writes.len();
        if self.unseen.take_if(|unseen| unseen == key).is_some() {
            self.blind.push(place as u64);
        }
        if place + 1 < MANY {
            return;
        }
        if self.places.is_empty() {
            for (place, write) in self.writes.iter().enumerate() {
                if let Write::Put { key, .. } | Write::Delete { key } = write {
                    self.places.insert(key.clone(), place);
                }
            }
        }
        self.places.insert(key.clone(), place);
    }

    /// Removes every key from `start` on and before `end`.
    pub fn delete_range(&mut self, start: Bytes, end: Option<Bytes>) {
        self.ranges.push(self.writes.len());
        self.writes.push(Write::DeleteRange { start, end });
    }

    /// Whether the entry removes all keys of a range.
    pub(crate) fn clears(&self) -> bool {
        !self.ranges.is_empty()
    }

    /// What [`Machine::applied`] gets when the entry has taken effect.
    pub fn summary(&mut self) -> &mut M::Summary {
        &mut self.summary
    }

    /// The writes, the machine's summary, and which of the writes are blind.
    pub(crate) fn into_parts(self) -> (Vec<Write>, M::Summary, Vec<u64>) {
        (self.writes, self.summary, self.blind)
    }
}
