//! Removes elements that are scattered over a collection: in place if that fits the quota, and otherwise by
//! [rebuilding](crate::command::incremental::build) the collection without them.

use bytes::Bytes;
use trilith_store::abort::Abort;
use trilith_store::sorted::sort_cold;

use super::builds::Parameters;
use super::collections::Origin;
use super::{Meta, OpenCollection, State, Stop};
use crate::archive::rdb::{Piece, stream};
use crate::collection::{
    self, Chunks, Collection, Limits, Page, ReadPages, SavedChanges, Stream, Type, ValueBuilder,
};
use crate::command::BuildInput;
use crate::command::keyspace::events::EventKind;

type SizeOfStream<'a> = dyn Fn(&Stream, &dyn Chunks) -> Result<u64, Abort> + 'a;

impl State<'_> {
    /// Removes the fields or members `names` with `in_place`, which returns how many existed.
    #[inline]
    pub(in crate::command) fn remove_named<C: Collection>(
        &mut self,
        key: &Bytes,
        names: &[Bytes],
        in_place: impl FnOnce(&mut C, &dyn Chunks) -> Result<u64, Abort>,
    ) -> Result<u64, Stop> {
        let collection = self.open::<C>(key)?;
        let len = collection.len();
        match self.try_in_place(collection, in_place)? {
            Some(removed) => Ok(removed),
            None => self.rebuild_without(key, len, names),
        }
    }

    /// Runs a removal and saves it. Returns `None` if it needs too much memory and the collection can be rebuilt instead.
    #[inline]
    pub(in crate::command) fn try_in_place<C: Collection, T>(
        &mut self,
        mut collection: OpenCollection<'_, C>,
        remove: impl FnOnce(&mut C, &dyn Chunks) -> Result<T, Abort>,
    ) -> Result<Option<T>, Stop> {
        let removed = self.attempt_removal(&mut *collection, remove)?;
        if removed.is_some() {
            self.save(collection)?;
        }
        Ok(removed)
    }

    /// [`Self::try_in_place`] without saving. After `None`, the collection must be discarded.
    #[inline]
    pub(in crate::command) fn attempt_removal<C: Collection, T>(
        &self,
        collection: &mut C,
        remove: impl FnOnce(&mut C, &dyn Chunks) -> Result<T, Abort>,
    ) -> Result<Option<T>, Abort> {
        if !self.should_build(collection.bytes()) {
            return remove(collection, self).map(Some);
        }
        // Limits below the default reduce the removal's share of the quota, so that tests can exceed it.
        let scale =
            Limits::default().increment_bytes() / self.scope.params.limits.increment_bytes();
        // The last quarter is reserved for saving.
        let share = |remaining| remaining / scale / 4 * 3;
        self.meter.attempt(share, || remove(collection, self))
    }

    /// Rebuilds a stream, passing each piece to `edit`, which returns whether to keep it. Returns the decrease in `size`.
    #[cold]
    pub(in crate::command) fn rebuild_stream(
        &mut self,
        key: &Bytes,
        events: &[EventKind],
        parameters: &dyn Parameters,
        size: &SizeOfStream<'_>,
        mut edit: Box<dyn FnMut(&mut stream::Piece) -> bool + Send + Sync>,
    ) -> Result<u64, Stop> {
        let (before, mut pages) = (self.open::<Stream>(key)?, self.pages_of(key)?);
        let rest = move |chunks: &dyn Chunks| {
            let mut page = pages(chunks)?;
            if let Some(Page::Elements(Piece::Stream(piece))) = &mut page
                && !edit(piece)
            {
                *piece = stream::Piece::Entries(Vec::new());
            }
            Ok(page)
        };
        let (draft, meta) = self.build_remainder(key, parameters, Box::new(rest))?;
        let record = draft.record.clone().ok_or(Abort::OverQuota)?;
        let after = Stream::open(draft.context.clone(), record)?;
        let removed = size(&before, self)?.saturating_sub(size(&after, self)?);
        if removed > 0 {
            self.link_as(key, meta.deadline_ms, &draft, events)?;
        }
        Ok(removed)
    }

    fn build_remainder(
        &mut self,
        key: &Bytes,
        parameters: &dyn Parameters,
        rest: Box<dyn ReadPages>,
    ) -> Result<(ValueBuilder, Meta), Stop> {
        let sources = self.single_source(key)?;
        let meta = self.meta(key)?.ok_or(Abort::OverQuota)?;
        let input = BuildInput::Pages(rest, None);
        let builder = self.build(self.namespace(key), meta.kind, sources, parameters, input)?;
        Ok((builder, meta))
    }

    #[cold]
    fn rebuild_without(&mut self, key: &Bytes, len: u64, names: &[Bytes]) -> Result<u64, Stop> {
        let mut pages = self.pages_of(key)?;
        let (mut sorted, mut is_sorted) = (names.to_vec(), false);
        self.replace_with_remainder(key, len, &names, move |chunks: &dyn Chunks| {
            // Sort on the first page rather than up front: the command blocks other writes, and reading pages does not.
            if !std::mem::replace(&mut is_sorted, true) {
                sort_cold(&mut sorted, Ord::cmp);
            }
            let mut page = pages(chunks)?;
            if let Some(Page::Elements(piece)) = &mut page {
                piece.retain(|name| sorted.binary_search(name).is_err());
            }
            Ok(page)
        })
    }

    /// Rebuilds a collection of `len` elements from the pages of its remaining elements. Returns the number removed.
    pub(in crate::command) fn replace_with_remainder(
        &mut self,
        key: &Bytes,
        len: u64,
        parameters: &dyn Parameters,
        rest: impl ReadPages + 'static,
    ) -> Result<u64, Stop> {
        let (draft, meta) = self.build_remainder(key, parameters, Box::new(rest))?;
        let remaining = self.visible_len(&draft)?;
        if draft.len == 0 {
            let event = self.spec.and_then(|row| row.event);
            let target = self.target(key, Origin::Existing);
            let emptied = SavedChanges::default();
            self.store(&target, meta.kind, emptied, event.as_slice())?;
        } else if remaining < len {
            self.link(key, meta.deadline_ms, &draft)?;
        }
        Ok(len.saturating_sub(remaining))
    }

    /// The number of unexpired elements. A build keeps expired elements, so that it does not depend on the time.
    fn visible_len(&self, builder: &ValueBuilder) -> Result<u64, Abort> {
        let (Type::Hash, Some(record)) = (builder.kind, &builder.record) else {
            return Ok(builder.len);
        };
        let mut hash = collection::Hash::open(builder.context.clone(), record.clone())?;
        hash.hide_expired(self, self.scope.now_ms)?;
        Ok(hash.len())
    }
}
