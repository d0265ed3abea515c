//! Reads that do not wait: they answer from memory and from cached blocks, or say that they cannot.

use std::sync::atomic::Ordering::Acquire;

use bytes::Bytes;

use super::{Found, Known, Search, ValueAt, Visible, large_in_memtable};
use crate::db::tree::writer::IN_MEMTABLE;
use crate::db::tree::{Meta, Tree};
use crate::lsm::values::ValueRef;
use crate::record::{Kind, hash_key};
use crate::{Result, Runtime, Storage};

impl<S: Storage, R: Runtime> Tree<S, R> {
    /// See [`Db::get_now`](crate::Db::get_now). `is_alive` judges what is stored beside the value, or leaves that to a
    /// caller that can wait.
    #[inline]
    pub(crate) fn get_now(
        &self,
        key: &[u8],
        out: &mut Vec<u8>,
        is_alive: impl Fn(Meta) -> Option<bool>,
    ) -> Result<Option<bool>> {
        let before = out.len();
        let hash = hash_key(key);
        if self.miss_streaks.predicts_miss() && self.rules_out(hash, key) {
            return Ok(Some(false));
        }
        let visible = self.visible.load(Acquire);
        let found = match self.known(hash, key, visible, out)? {
            Known::Here { of, deadline_ms } => is_alive(Meta { of, deadline_ms }),
            Known::Absent => Some(false),
            Known::Separated { .. } | Known::Older => None,
            Known::Cold => {
                self.get_cold_now(Search::latest(self, hash, key, visible), out, is_alive)?
            }
        };
        self.miss_streaks.record(found == Some(false));
        if found != Some(true) {
            out.truncate(before);
        }
        Ok(found)
    }

    /// The same for a key that the hash table does not know.
    #[inline]
    fn get_cold_now(
        &self,
        search: Search<'_>,
        out: &mut Vec<u8>,
        is_alive: impl Fn(Meta) -> Option<bool>,
    ) -> Result<Option<bool>> {
        let Some(found) = self.find_below_now(search, false) else {
            return Ok(None);
        };
        let Some(found) = found? else {
            return Ok(Some(false));
        };
        Ok(match is_alive(found.meta()) {
            Some(true) => found.inline().map(|value| {
                out.extend_from_slice(value);
                true
            }),
            dead => dead,
        })
    }

    /// As [`Tree::find_below`], without waiting: `None` if a block is not cached.
    #[inline]
    fn find_below_now(
        &self,
        mut search: Search<'_>,
        memtables: bool,
    ) -> Option<Result<Option<Found>>> {
        let view = self.view.borrow();
        let found = match search.ask_memtables(&view, memtables, &mut ()).transpose() {
            Some(decided) => Some(decided),
            None => search.tables_now(self, &view),
        };
        if found.is_some() {
            self.context.counters.cold_reads.count();
        }
        found
    }

    /// As [`Tree::find`], without waiting: `None` if a block is not cached.
    #[inline]
    pub(crate) fn find_now(
        &self,
        hash: u64,
        key: &[u8],
        seq_max: u64,
    ) -> Result<Option<Option<Found>>> {
        let mut value = Vec::new();
        let memtables = match self.known(hash, key, seq_max, &mut value)? {
            Known::Older => true,
            Known::Cold => false,
            known => return Ok(Some(known.into_found(value))),
        };
        let search = Search::begin(self, hash, key, seq_max);
        self.find_below_now(search, memtables).transpose()
    }

    /// The value of a key, if the hash table has it. This common case avoids the copies of a [`Found`].
    #[cfg_attr(not(target_family = "wasm"), inline(always))]
    pub(crate) fn get_resident(
        &self,
        hash: u64,
        key: &[u8],
        seq_max: u64,
    ) -> Option<(Bytes, Meta)> {
        let mut value = Vec::new();
        match self.probe_visible(hash, key, seq_max, &mut value) {
            Visible::Hit {
                kind: Kind::Put(of),
                deadline_ms,
            } => Some((value.into(), Meta { of, deadline_ms })),
            _ => None,
        }
    }

    /// As [`Tree::find_now`], for callers that need no value.
    #[inline]
    pub(crate) fn meta_now(
        &self,
        hash: u64,
        key: &[u8],
        seq_max: u64,
    ) -> Result<Option<Option<Meta>>> {
        let memtables = match self.probe_visible(hash, key, seq_max, &mut ()) {
            Visible::Hit { kind, deadline_ms } => {
                return Ok(Some(kind.value_type().map(|of| Meta { of, deadline_ms })));
            }
            Visible::Hidden => return Ok(Some(None)),
            Visible::Newer => true,
            Visible::Missing => false,
        };
        let found = self.find_below_now(Search::begin(self, hash, key, seq_max), memtables);
        let found = found.transpose()?;
        Ok(found.map(|found| found.as_ref().map(Found::meta)))
    }

    /// Whether the hash table knows nothing of a key.
    pub(crate) fn is_cold(&self, hash: u64, key: &[u8], seq_max: u64) -> bool {
        matches!(
            self.probe_visible(hash, key, seq_max, &mut ()),
            Visible::Missing
        )
    }

    /// The value of a version that was found, unless it has to be fetched.
    #[inline]
    pub(crate) fn value_now(&self, found: Found) -> Option<Bytes> {
        match found.at {
            ValueAt::Inline(value) => Some(value),
            ValueAt::Separated(reference) => self.separated_now(&reference),
        }
    }

    #[inline(never)]
    fn separated_now(&self, reference: &ValueRef) -> Option<Bytes> {
        let view = self.view.borrow();
        if reference.file == IN_MEMTABLE {
            return large_in_memtable(&view, reference);
        }
        // An error shows again when the value is fetched.
        view.values.get(&reference.file)?.get_now(reference)?.ok()
    }
}
