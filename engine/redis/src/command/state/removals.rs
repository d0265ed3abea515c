//! Removes elements that are scattered over a collection: in place if that fits the quota, and otherwise by
//! [building](crate::command::build) the collection again without them.

use std::hash::Hash;

use bytes::Bytes;
use trilith_store::halt::Halt;

use super::collections::Origin;
use super::{Open, State, Stop};
use crate::collection::{self, Collection, Limits, Nodes, Page, ReadPages, Saved};
use crate::command::Content;

impl State<'_> {
    /// Removes the fields or members `names` with `in_place`, which returns how many were there.
    #[inline]
    pub(in crate::command) fn remove_named<C: Collection>(
        &mut self,
        key: &Bytes,
        names: &[Bytes],
        in_place: impl FnOnce(&mut C, &dyn Nodes) -> Result<u64, Halt>,
    ) -> Result<u64, Stop> {
        let collection = self.open::<C>(key)?;
        let len = collection.len();
        match self.try_in_place(collection, in_place)? {
            Some(removed) => Ok(removed),
            None => self.rebuild_without(key, len, names),
        }
    }

    /// Runs a removal and saves it. `None` if it takes too much memory, and the collection can be rebuilt instead.
    #[inline]
    pub(in crate::command) fn try_in_place<C: Collection>(
        &mut self,
        mut collection: Open<C>,
        remove: impl FnOnce(&mut C, &dyn Nodes) -> Result<u64, Halt>,
    ) -> Result<Option<u64>, Stop> {
        let removed = if self.builds_at(collection.bytes()) {
            // Smaller limits scale the share down, so that tests reach it.
            let scale = Limits::default().step_bytes() / self.scope.bounds.limits.step_bytes();
            // The rest is for saving.
            self.meter.attempt(
                |left| left / scale / 4 * 3,
                || remove(&mut collection, self),
            )?
        } else {
            Some(remove(&mut collection, self)?)
        };
        if removed.is_some() {
            self.save(collection)?;
        }
        Ok(removed)
    }

    #[cold]
    fn rebuild_without(&mut self, key: &Bytes, len: u64, names: &[Bytes]) -> Result<u64, Stop> {
        let Some(value) = self.get(key)? else {
            return Ok(0);
        };
        let mut all = collection::pages(
            value.of,
            self.unseeded_context(self.home(key)),
            value.into_collection(),
        )?;
        let (mut sorted, mut is_sorted) = (names.to_vec(), false);
        self.replace_by_rest(key, len, names, move |nodes: &dyn Nodes| {
            // Other writes wait while the command runs, but not while the pages are read.
            if !std::mem::replace(&mut is_sorted, true) {
                sorted.sort_unstable();
            }
            let mut page = all(nodes)?;
            if let Some(Page::Elements(piece)) = &mut page {
                piece.retain(|name| sorted.binary_search(name).is_err());
            }
            Ok(page)
        })
    }

    /// Rebuilds a collection of `len` elements from the pages of those that stay. Returns the number of the others.
    pub(in crate::command) fn replace_by_rest(
        &mut self,
        key: &Bytes,
        len: u64,
        parameters: impl Hash,
        rest: impl ReadPages + 'static,
    ) -> Result<u64, Stop> {
        let sources = self.large_sources(u64::MAX, std::slice::from_ref(key))?;
        let (sources, meta) = sources.zip(self.meta(key)?).ok_or(Halt::OverQuota)?;
        let draft = self.build(
            self.home(key),
            meta.of,
            sources,
            parameters,
            Content::Pages(Box::new(rest), None),
        )?;
        if draft.len == 0 {
            let event = self.row.and_then(|row| row.event);
            self.store(
                &self.target(key, Origin::Found),
                meta.of,
                Saved::default(),
                event.as_slice(),
            )?;
        } else if draft.len < len {
            self.link(key, meta.deadline_ms, &draft)?;
        }
        Ok(len.saturating_sub(draft.len))
    }
}
