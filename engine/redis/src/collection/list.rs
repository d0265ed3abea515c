//! The Redis list type. Elements are stored as the values of entries with empty keys.

use std::ops::Range;

use bytes::Bytes;

use super::buffer::Buffer;
use super::deque::{Deque, pop, splice};
use super::overflow::{ELEMENT_OVERHEAD_BYTES, EntryCollector};
use super::paging::{relative_range, split_off};
use super::run::{Part, Run, Visitor, keys_equal};
use super::{
    Chunks, Collection, Context, End, NoChunks, SavedChanges, StoredValue, Type, page_len,
    take_page,
};
use trilith_store::abort::Abort;

/// The size of a search's first read. Each further read doubles, so a search has O(log n) cache misses.
const FIRST_SEARCH_LEN: u64 = 32;

/// The maximum number of elements that a search reads at a time. Matches are charged to the quota after each read.
const MAX_SEARCH_LEN: u64 = 1 << 18;
/// A trim that removes at least this many elements may rebuild the list from the remaining ones.
const MIN_REBUILD_REMOVALS: u64 = 256;

/// A handle for a list.
#[derive(Clone, Debug)]
pub struct List {
    buffer: Box<Buffer>,
    layout: Layout,
}

#[derive(Clone, Debug)]
enum Layout {
    Packed(Run),
    Large(Deque),
}

impl Collection for List {
    const TYPE: Type = Type::List;

    fn new(context: Context) -> Self {
        Self {
            buffer: Buffer::new(context),
            layout: Layout::Packed(Run::default()),
        }
    }

    fn open(context: Context, stored: StoredValue) -> Result<Self, Abort> {
        if !stored.is_large {
            let layout = Layout::Packed(Run::decode(stored.bytes)?);
            return Ok(Self {
                buffer: Buffer::new(context),
                layout,
            });
        }
        let (buffer, body) = Buffer::open(context, &stored.bytes)?;
        let remaining = body.rest().len();
        let layout = Layout::Large(Deque::decode(stored.bytes, remaining)?);
        Ok(Self { buffer, layout })
    }

    fn len(&self) -> u64 {
        match &self.layout {
            Layout::Packed(run) => run.len() as u64,
            Layout::Large(deque) => deque.len(),
        }
    }

    fn bytes(&self) -> u64 {
        match &self.layout {
            Layout::Packed(run) => run.size() as u64,
            Layout::Large(deque) => deque.inline_bytes() + self.buffer.chunk_bytes(),
        }
    }

    fn is_changed(&self) -> bool {
        self.buffer.is_changed()
    }

    fn save(self, new_id: &mut dyn FnMut() -> Result<u64, Abort>) -> Result<SavedChanges, Abort> {
        match self.layout {
            Layout::Packed(run) => Ok(self.buffer.save_packed(run)),
            Layout::Large(deque) if deque.len() == 0 => Ok(self.buffer.save_packed(Run::default())),
            Layout::Large(deque) => self.buffer.save_large(new_id, |out| deque.encode(out)),
        }
    }
}

impl List {
    /// The element at `index`.
    pub fn get(&self, chunks: &dyn Chunks, index: u64) -> Result<Option<Bytes>, Abort> {
        Ok(self.range(chunks, index..index.saturating_add(1))?.pop())
    }

    /// Returns the elements at `indexes`, clamped to the list's length.
    pub fn range(&self, chunks: &dyn Chunks, indexes: Range<u64>) -> Result<Vec<Bytes>, Abort> {
        self.elements(chunks, self.contents(chunks, indexes)?)
    }

    /// Estimates the size of the elements at `indexes`.
    pub fn bytes_at(&self, chunks: &dyn Chunks, indexes: &Range<u64>) -> Result<u64, Abort> {
        let len = indexes.end - indexes.start;
        let contents = || self.contents(chunks, indexes.clone());
        self.buffer.estimate_bytes(self, len, contents)
    }

    fn contents(&self, chunks: &dyn Chunks, indexes: Range<u64>) -> Result<EntryCollector, Abort> {
        let mut contents = EntryCollector::for_ranks(chunks, &indexes, self.len())?;
        self.visit(chunks, indexes, &mut |run, entry| contents.push(run, entry))?;
        Ok(contents)
    }

    fn elements(&self, chunks: &dyn Chunks, contents: EntryCollector) -> Result<Vec<Bytes>, Abort> {
        let pairs = contents.finish(chunks, &self.buffer)?;
        Ok(pairs.into_iter().map(|(_, element)| element).collect())
    }

    /// Visits the elements at `indexes`, up to the first that is in an overflow chunk. Returns whether all were visited.
    pub fn visit_inline(
        &self,
        chunks: &dyn Chunks,
        indexes: Range<u64>,
        mut visit: impl FnMut(&[u8]),
    ) -> Result<bool, Abort> {
        let mut all_inline = true;
        self.visit(chunks, indexes, &mut |_, entry| {
            all_inline &= !entry.value.overflows;
            if all_inline {
                visit(entry.value.bytes);
            }
            Ok(())
        })?;
        Ok(all_inline)
    }

    /// Reads a page from one end of `remaining`, in order from that end, and shrinks `remaining`. The page is empty at the
    /// end.
    pub fn page(
        &self,
        chunks: &dyn Chunks,
        remaining: &mut Range<u64>,
        from: End,
    ) -> Result<Vec<Bytes>, Abort> {
        *remaining = relative_range(remaining, 0, self.len());
        let len = page_len(self.bytes(), self.len());
        take_page(remaining, from, len, |indexes| {
            let page = self.contents(chunks, indexes)?.page(&self.buffer, from);
            self.elements(chunks, page)
        })
    }

    /// Returns the indexes of the first `max_matches` occurrences of `element` among the `max_compared` elements at one
    /// end.
    pub fn positions(
        &self,
        chunks: &dyn Chunks,
        element: &[u8],
        from: End,
        max_matches: u64,
        max_compared: u64,
    ) -> Result<Vec<u64>, Abort> {
        let (mut remaining, _) = split_off(0..self.len(), from, max_compared);
        let max_matches = usize::try_from(max_matches).unwrap_or(usize::MAX);
        let mut found = Vec::new();
        let mut len = FIRST_SEARCH_LEN;
        while !remaining.is_empty() && found.len() < max_matches {
            let indexes;
            (indexes, remaining) = split_off(remaining, from, len);
            let matches = self.matches(chunks, element, indexes)?;
            match from {
                End::Front => found.extend(matches),
                End::Back => found.extend(matches.into_iter().rev()),
            }
            len = (2 * len).min(MAX_SEARCH_LEN);
        }
        found.truncate(max_matches);
        Ok(found)
    }

    /// Adds an element at one end.
    pub fn push(&mut self, chunks: &dyn Chunks, end: End, element: &[u8]) -> Result<(), Abort> {
        let name = match end {
            End::Front => "LPUSH",
            End::Back => "RPUSH",
        };
        self.add(chunks, end, element)?;
        self.buffer.journal_variadic(chunks, name, &[element])
    }

    /// Removes up to `count` elements at one end, and returns them in order from that end.
    pub fn pop(&mut self, chunks: &dyn Chunks, end: End, count: u64) -> Result<Vec<Bytes>, Abort> {
        if count.min(self.len()) == 1 {
            return Ok(Vec::from_iter(self.pop_one(chunks, end)?));
        }
        let mut kept = 0..self.len();
        let popped = take_page(&mut kept, end, count, |indexes| self.range(chunks, indexes))?;
        if !popped.is_empty() {
            let mut digits = itoa::Buffer::new();
            let count = digits.format(popped.len()).as_bytes();
            self.buffer.journal(chunks, pop_command(end), &[count])?;
            self.retain(chunks, kept)?;
        }
        Ok(popped)
    }

    /// Removes the element at one end, if there is one.
    pub fn pop_one(&mut self, chunks: &dyn Chunks, end: End) -> Result<Option<Bytes>, Abort> {
        let element = match &mut self.layout {
            Layout::Packed(run) if !run.is_empty() => pop(chunks, &mut self.buffer, run, end)?,
            Layout::Large(deque) if deque.len() > 0 => deque.pop(chunks, &mut self.buffer, end)?,
            _ => return Ok(None),
        };
        self.buffer.journal(chunks, pop_command(end), &[])?;
        Ok(Some(element))
    }

    /// Replaces the element at `index`. Returns false if `index` is out of range.
    pub fn set(&mut self, chunks: &dyn Chunks, index: u64, element: &[u8]) -> Result<bool, Abort> {
        if index >= self.len() {
            return Ok(false);
        }
        self.put(chunks, index, true, element)?;
        let mut digits = itoa::Buffer::new();
        let args = [digits.format(index).as_bytes(), element];
        self.buffer.journal(chunks, "LSET", &args)?;
        Ok(true)
    }

    /// Inserts `element` on one side of the first occurrence of `pivot`. Returns whether `pivot` was found.
    pub fn insert(
        &mut self,
        chunks: &dyn Chunks,
        pivot: &[u8],
        side: End,
        element: &[u8],
    ) -> Result<bool, Abort> {
        let found = self.positions(chunks, pivot, End::Front, 1, u64::MAX)?;
        let Some(&index) = found.first() else {
            return Ok(false);
        };
        let (index, side) = match side {
            End::Front => (index, "BEFORE"),
            End::Back => (index + 1, "AFTER"),
        };
        self.put(chunks, index, false, element)?;
        self.buffer
            .journal(chunks, "LINSERT", &[side.as_bytes(), pivot, element])?;
        Ok(true)
    }

    /// Removes the first `max_count` occurrences of `element`, counting from one end. Returns the number removed.
    pub fn remove(
        &mut self,
        chunks: &dyn Chunks,
        element: &[u8],
        from: End,
        max_count: u64,
    ) -> Result<u64, Abort> {
        let mut indexes = self.positions(chunks, element, from, max_count, u64::MAX)?;
        if indexes.is_empty() {
            return Ok(0);
        }
        let mut count = indexes.len() as i64;
        if from == End::Back {
            indexes.reverse();
            count = -count;
        }
        // Remove from the back, so that the remaining indexes stay valid.
        for adjacent in indexes.chunk_by(|index, next| index + 1 == *next).rev() {
            self.remove_range(chunks, adjacent[0]..adjacent[0] + adjacent.len() as u64)?;
        }
        let mut digits = itoa::Buffer::new();
        let args = [digits.format(count).as_bytes(), element];
        self.buffer.journal(chunks, "LREM", &args)?;
        Ok(count.unsigned_abs())
    }

    /// Removes all elements outside `keep`.
    pub fn trim(&mut self, chunks: &dyn Chunks, keep: Range<u64>) -> Result<(), Abort> {
        let keep = relative_range(&keep, 0, self.len());
        if keep.end - keep.start == self.len() {
            return Ok(());
        }
        let (first, last) = match keep.is_empty() {
            true => (1, 0),
            false => (keep.start, keep.end - 1),
        };
        let (mut first_digits, mut last_digits) = (itoa::Buffer::new(), itoa::Buffer::new());
        let args = [first_digits.format(first), last_digits.format(last)].map(str::as_bytes);
        self.buffer.journal(chunks, "LTRIM", &args)?;
        self.retain(chunks, keep)
    }

    fn visit(
        &self,
        chunks: &dyn Chunks,
        indexes: Range<u64>,
        visitor: &mut Visitor<'_>,
    ) -> Result<(), Abort> {
        match &self.layout {
            Layout::Packed(run) => Ok(run.visit(indexes, visitor)?),
            Layout::Large(deque) => deque.visit(chunks, &self.buffer, indexes, visitor),
        }
    }

    /// Returns the indexes within `indexes` at which `element` occurs. Reads only overflow chunks of the same length.
    fn matches(
        &self,
        chunks: &dyn Chunks,
        element: &[u8],
        indexes: Range<u64>,
    ) -> Result<Vec<u64>, Abort> {
        let mut candidates = Vec::new();
        let mut index = indexes.start;
        self.visit(chunks, indexes, &mut |_, entry| {
            match entry.value.overflow()? {
                None if keys_equal(entry.value.bytes, element) => candidates.push((index, None)),
                Some(overflow) if overflow.len == element.len() => {
                    candidates.push((index, Some(overflow.chunk)))
                }
                _ => {}
            }
            index += 1;
            Ok(())
        })?;
        chunks.charge(candidates.len() as u64 * ELEMENT_OVERHEAD_BYTES)?;
        self.buffer
            .prefetch(chunks, candidates.iter().filter_map(|&(_, chunk)| chunk))?;
        let mut found = Vec::new();
        for (index, chunk) in candidates {
            match chunk {
                Some(chunk) if self.buffer.read(chunks, chunk)? != element => {}
                _ => found.push(index),
            }
        }
        Ok(found)
    }

    fn add(&mut self, chunks: &dyn Chunks, end: End, element: &[u8]) -> Result<(), Abort> {
        match &mut self.layout {
            Layout::Packed(run) => {
                *run = run.splice(run.end(end), &[(Part::EMPTY, Part::inline(element))]);
                self.unpack_if_full()
            }
            Layout::Large(deque) => deque.push(chunks, &mut self.buffer, end, &[], element),
        }
    }

    fn put(
        &mut self,
        chunks: &dyn Chunks,
        index: u64,
        replaces: bool,
        element: &[u8],
    ) -> Result<(), Abort> {
        match &mut self.layout {
            Layout::Packed(run) => {
                let span = run.span(index, replaces.into())?;
                *run = run.splice(span, &[(Part::EMPTY, Part::inline(element))]);
                self.unpack_if_full()
            }
            Layout::Large(deque) => deque.put(chunks, &mut self.buffer, index, replaces, element),
        }
    }

    fn remove_range(&mut self, chunks: &dyn Chunks, indexes: Range<u64>) -> Result<(), Abort> {
        match &mut self.layout {
            Layout::Packed(run) => Ok(splice(&mut self.buffer, run, indexes, &[])?),
            Layout::Large(deque) => deque.remove_range(chunks, &mut self.buffer, indexes),
        }
    }

    fn retain(&mut self, chunks: &dyn Chunks, keep: Range<u64>) -> Result<(), Abort> {
        let (len, kept) = (self.len(), keep.end - keep.start);
        let removed = len - kept;
        // Removing costs a few bytes of tombstones per element; rebuilding costs the size of the remaining elements.
        let kept_bytes = kept * (self.bytes() / len);
        let overflow_bytes = || Ok(self.contents(chunks, keep.clone())?.overflow_bytes());
        if removed >= MIN_REBUILD_REMOVALS
            && kept_bytes < removed * 4
            && self.buffer.may_rebuild(kept_bytes, overflow_bytes)?
        {
            let elements = self.range(chunks, keep)?;
            self.buffer.abandon_chunks();
            self.layout = Layout::Packed(Run::default());
            return elements
                .iter()
                .try_for_each(|element| self.add(chunks, End::Back, element));
        }
        self.remove_range(chunks, keep.end..len)?;
        self.remove_range(chunks, 0..keep.start)
    }

    /// Converts to the large layout once the list exceeds a leaf's size, so that a short, busy queue does not rewrite all
    /// its items on every change. A nearly empty queue stays packed, as it would otherwise need an id and a sweep per item.
    fn unpack_if_full(&mut self) -> Result<(), Abort> {
        let limits = self.buffer.limits();
        if let Layout::Packed(run) = &self.layout
            && (run.size() > limits.packed_bytes
                || (run.size() > limits.chunk_bytes && run.len() > 2))
        {
            let mut deque = Deque::default();
            for entry in run.entries() {
                let element = entry?.value.bytes;
                deque.push(&NoChunks, &mut self.buffer, End::Back, &[], element)?;
            }
            self.layout = Layout::Large(deque);
        }
        Ok(())
    }
}

fn pop_command(end: End) -> &'static str {
    match end {
        End::Front => "LPOP",
        End::Back => "RPOP",
    }
}
