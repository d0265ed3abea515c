//! A list: elements by position. They are the values of entries with empty keys.

use std::ops::Range;

use bytes::Bytes;

use super::buffer::Buffer;
use super::deque::{Deque, pop, splice};
use super::overflow::{Contents, ELEMENT_BYTES};
use super::paging::{split_off, within};
use super::run::{Part, Run, Visitor, same};
use super::{Collection, Context, End, NoNodes, Nodes, Saved, Stored, Type, page_len, take_page};
use trilith_store::abort::Abort;

/// A search reads this many elements first and twice as many each time after, so that it halts O(log n) times.
const FIRST_SEARCH_LEN: u64 = 32;

/// The most elements that a search reads at a time. Its matches are charged after each step.
const MAX_SEARCH_LEN: u64 = 1 << 18;
/// A trim of at least this many elements may rebuild the list from those that stay.
const REBUILD_LEN_MIN: u64 = 256;

/// Elements by position.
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

    fn open(context: Context, stored: Stored) -> Result<Self, Abort> {
        if !stored.is_large {
            let layout = Layout::Packed(Run::decode(stored.bytes)?);
            return Ok(Self {
                buffer: Buffer::new(context),
                layout,
            });
        }
        let (buffer, body) = Buffer::open(context, &stored.bytes)?;
        let left = body.rest().len();
        let layout = Layout::Large(Deque::decode(stored.bytes, left)?);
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
            Layout::Large(deque) => deque.inline_bytes() + self.buffer.node_bytes(),
        }
    }

    fn is_changed(&self) -> bool {
        self.buffer.is_changed()
    }

    fn save(self, new_id: &mut dyn FnMut() -> Result<u64, Abort>) -> Result<Saved, Abort> {
        match self.layout {
            Layout::Packed(run) => Ok(self.buffer.save_packed(run)),
            Layout::Large(deque) if deque.len() == 0 => Ok(self.buffer.save_packed(Run::default())),
            Layout::Large(deque) => self
                .buffer
                .save_large(new_id, |header| deque.encode(header)),
        }
    }
}

impl List {
    /// The element at `index`.
    pub fn get(&self, nodes: &dyn Nodes, index: u64) -> Result<Option<Bytes>, Abort> {
        Ok(self.range(nodes, index..index.saturating_add(1))?.pop())
    }

    /// The elements at those of `indexes` that the list has.
    pub fn range(&self, nodes: &dyn Nodes, indexes: Range<u64>) -> Result<Vec<Bytes>, Abort> {
        self.elements(nodes, self.contents(nodes, indexes)?)
    }

    /// About the size of the elements at `indexes`.
    pub fn bytes_at(&self, nodes: &dyn Nodes, indexes: &Range<u64>) -> Result<u64, Abort> {
        self.buffer
            .estimate_bytes(self, indexes.end - indexes.start, || {
                self.contents(nodes, indexes.clone())
            })
    }

    fn contents(&self, nodes: &dyn Nodes, indexes: Range<u64>) -> Result<Contents, Abort> {
        let mut contents = Contents::for_ranks(nodes, &indexes, self.len())?;
        self.visit(nodes, indexes, &mut |run, entry| contents.push(run, entry))?;
        Ok(contents)
    }

    fn elements(&self, nodes: &dyn Nodes, contents: Contents) -> Result<Vec<Bytes>, Abort> {
        let pairs = contents.finish(nodes, &self.buffer)?;
        Ok(pairs.into_iter().map(|(_, element)| element).collect())
    }

    /// Visits those elements at `indexes` that have no node of their own. Returns whether that are all.
    pub fn visit_inline(
        &self,
        nodes: &dyn Nodes,
        indexes: Range<u64>,
        mut visit: impl FnMut(&[u8]),
    ) -> Result<bool, Abort> {
        let mut are_all = true;
        self.visit(nodes, indexes, &mut |_, entry| {
            are_all &= !entry.value.overflows;
            if are_all {
                visit(entry.value.bytes);
            }
            Ok(())
        })?;
        Ok(are_all)
    }

    /// Takes a page off one end of the indexes `left`, in order from that end. It is empty once they are used up.
    pub fn page(
        &self,
        nodes: &dyn Nodes,
        left: &mut Range<u64>,
        from: End,
    ) -> Result<Vec<Bytes>, Abort> {
        *left = within(left, 0, self.len());
        let len = page_len(self.bytes(), self.len());
        take_page(left, from, len, |indexes| {
            self.elements(
                nodes,
                self.contents(nodes, indexes)?.page(&self.buffer, from),
            )
        })
    }

    /// The indexes of the first `matches_max` occurrences of `element` among the `compared_max` elements at one end.
    pub fn positions(
        &self,
        nodes: &dyn Nodes,
        element: &[u8],
        from: End,
        matches_max: u64,
        compared_max: u64,
    ) -> Result<Vec<u64>, Abort> {
        let (mut left, _) = split_off(0..self.len(), from, compared_max);
        let matches_max = usize::try_from(matches_max).unwrap_or(usize::MAX);
        let mut found = Vec::new();
        let mut len = FIRST_SEARCH_LEN;
        while !left.is_empty() && found.len() < matches_max {
            let indexes;
            (indexes, left) = split_off(left, from, len);
            let matches = self.matches(nodes, element, indexes)?;
            match from {
                End::Front => found.extend(matches),
                End::Back => found.extend(matches.into_iter().rev()),
            }
            len = (2 * len).min(MAX_SEARCH_LEN);
        }
        found.truncate(matches_max);
        Ok(found)
    }

    /// Adds an element at one end.
    pub fn push(&mut self, nodes: &dyn Nodes, end: End, element: &[u8]) -> Result<(), Abort> {
        let name = match end {
            End::Front => "LPUSH",
            End::Back => "RPUSH",
        };
        self.add(nodes, end, element)?;
        self.buffer.journal_variadic(nodes, name, &[element])
    }

    /// Removes up to `count` elements at one end, and returns them in order from that end.
    pub fn pop(&mut self, nodes: &dyn Nodes, end: End, count: u64) -> Result<Vec<Bytes>, Abort> {
        if count.min(self.len()) == 1 {
            return Ok(Vec::from_iter(self.pop_one(nodes, end)?));
        }
        let mut kept = 0..self.len();
        let popped = take_page(&mut kept, end, count, |indexes| self.range(nodes, indexes))?;
        if !popped.is_empty() {
            let mut digits = itoa::Buffer::new();
            let count = digits.format(popped.len()).as_bytes();
            self.buffer.journal(nodes, pop_name(end), &[count])?;
            self.retain(nodes, kept)?;
        }
        Ok(popped)
    }

    /// Removes the element at one end, if there is one.
    pub fn pop_one(&mut self, nodes: &dyn Nodes, end: End) -> Result<Option<Bytes>, Abort> {
        let element = match &mut self.layout {
            Layout::Packed(run) if !run.is_empty() => pop(nodes, &mut self.buffer, run, end)?,
            Layout::Large(deque) if deque.len() > 0 => deque.pop(nodes, &mut self.buffer, end)?,
            _ => return Ok(None),
        };
        self.buffer.journal(nodes, pop_name(end), &[])?;
        Ok(Some(element))
    }

    /// Replaces the element at `index`. Returns whether there is one.
    pub fn set(&mut self, nodes: &dyn Nodes, index: u64, element: &[u8]) -> Result<bool, Abort> {
        if index >= self.len() {
            return Ok(false);
        }
        self.put(nodes, index, true, element)?;
        self.buffer.journal(
            nodes,
            "LSET",
            &[itoa::Buffer::new().format(index).as_bytes(), element],
        )?;
        Ok(true)
    }

    /// Inserts `element` on one side of the first `pivot`. Returns whether there is a pivot.
    pub fn insert(
        &mut self,
        nodes: &dyn Nodes,
        pivot: &[u8],
        side: End,
        element: &[u8],
    ) -> Result<bool, Abort> {
        let Some(index) = self.positions(nodes, pivot, End::Front, 1, u64::MAX)?.pop() else {
            return Ok(false);
        };
        let (index, side) = match side {
            End::Front => (index, "BEFORE"),
            End::Back => (index + 1, "AFTER"),
        };
        self.put(nodes, index, false, element)?;
        self.buffer
            .journal(nodes, "LINSERT", &[side.as_bytes(), pivot, element])?;
        Ok(true)
    }

    /// Removes the first `count_max` occurrences of `element`, seen from one end. Returns their number.
    pub fn remove(
        &mut self,
        nodes: &dyn Nodes,
        element: &[u8],
        from: End,
        count_max: u64,
    ) -> Result<u64, Abort> {
        let mut indexes = self.positions(nodes, element, from, count_max, u64::MAX)?;
        if indexes.is_empty() {
            return Ok(0);
        }
        let mut count = indexes.len() as i64;
        if from == End::Back {
            indexes.reverse();
            count = -count;
        }
        // From the back, so that the indexes still to come stay valid.
        for adjacent in indexes.chunk_by(|one, next| one + 1 == *next).rev() {
            self.cut(nodes, adjacent[0]..adjacent[0] + adjacent.len() as u64)?;
        }
        self.buffer.journal(
            nodes,
            "LREM",
            &[itoa::Buffer::new().format(count).as_bytes(), element],
        )?;
        Ok(count.unsigned_abs())
    }

    /// Removes all elements outside `keep`.
    pub fn trim(&mut self, nodes: &dyn Nodes, keep: Range<u64>) -> Result<(), Abort> {
        let keep = within(&keep, 0, self.len());
        if keep.end - keep.start == self.len() {
            return Ok(());
        }
        let (first, last) = match keep.is_empty() {
            true => (1, 0),
            false => (keep.start, keep.end - 1),
        };
        let (mut one, mut other) = (itoa::Buffer::new(), itoa::Buffer::new());
        self.buffer.journal(
            nodes,
            "LTRIM",
            &[one.format(first).as_bytes(), other.format(last).as_bytes()],
        )?;
        self.retain(nodes, keep)
    }

    fn visit(
        &self,
        nodes: &dyn Nodes,
        indexes: Range<u64>,
        visitor: &mut Visitor<'_>,
    ) -> Result<(), Abort> {
        match &self.layout {
            Layout::Packed(run) => Ok(run.visit(indexes, visitor)?),
            Layout::Large(deque) => deque.visit(nodes, &self.buffer, indexes, visitor),
        }
    }

    /// Those of `indexes` that have `element`. Reads only the overflow nodes that have its length.
    fn matches(
        &self,
        nodes: &dyn Nodes,
        element: &[u8],
        indexes: Range<u64>,
    ) -> Result<Vec<u64>, Abort> {
        let mut candidates = Vec::new();
        let mut index = indexes.start;
        self.visit(nodes, indexes, &mut |_, entry| {
            match entry.value.overflow()? {
                None if same(entry.value.bytes, element) => candidates.push((index, None)),
                Some(overflow) if overflow.len == element.len() => {
                    candidates.push((index, Some(overflow.node)))
                }
                _ => {}
            }
            index += 1;
            Ok(())
        })?;
        nodes.charge(candidates.len() as u64 * ELEMENT_BYTES)?;
        self.buffer
            .prefetch(nodes, candidates.iter().filter_map(|&(_, node)| node))?;
        let mut found = Vec::new();
        for (index, node) in candidates {
            match node {
                Some(node) if self.buffer.read(nodes, node)? != element => {}
                _ => found.push(index),
            }
        }
        Ok(found)
    }

    fn add(&mut self, nodes: &dyn Nodes, end: End, element: &[u8]) -> Result<(), Abort> {
        match &mut self.layout {
            Layout::Packed(run) => {
                *run = run.splice(run.end(end), &[(Part::EMPTY, Part::inline(element))]);
                self.unpack_if_full()
            }
            Layout::Large(deque) => deque.push(nodes, &mut self.buffer, end, &[], element),
        }
    }

    fn put(
        &mut self,
        nodes: &dyn Nodes,
        index: u64,
        replaces: bool,
        element: &[u8],
    ) -> Result<(), Abort> {
        match &mut self.layout {
            Layout::Packed(run) => {
                *run = run.splice(
                    run.span(index, replaces.into())?,
                    &[(Part::EMPTY, Part::inline(element))],
                );
                self.unpack_if_full()
            }
            Layout::Large(deque) => deque.put(nodes, &mut self.buffer, index, replaces, element),
        }
    }

    fn cut(&mut self, nodes: &dyn Nodes, indexes: Range<u64>) -> Result<(), Abort> {
        match &mut self.layout {
            Layout::Packed(run) => Ok(splice(&mut self.buffer, run, indexes, &[])?),
            Layout::Large(deque) => deque.remove_range(nodes, &mut self.buffer, indexes),
        }
    }

    fn retain(&mut self, nodes: &dyn Nodes, keep: Range<u64>) -> Result<(), Abort> {
        let (len, kept) = (self.len(), keep.end - keep.start);
        let removed = len - kept;
        // Removing costs a few bytes of tombstones an element, and rebuilding costs the bytes that stay.
        let kept_bytes = kept * (self.bytes() / len);
        let overflow_bytes = || Ok(self.contents(nodes, keep.clone())?.overflow_bytes());
        if removed >= REBUILD_LEN_MIN
            && kept_bytes < removed * 4
            && self.buffer.may_rebuild(kept_bytes, overflow_bytes)?
        {
            let elements = self.range(nodes, keep)?;
            self.buffer.abandon_nodes();
            self.layout = Layout::Packed(Run::default());
            return elements
                .iter()
                .try_for_each(|element| self.add(nodes, End::Back, element));
        }
        self.cut(nodes, keep.end..len)?;
        self.cut(nodes, 0..keep.start)
    }

    /// A list is unpacked from the size of a leaf on, so that a short busy queue does not rewrite all its jobs each
    /// time. A queue that hovers around empty stays packed, as it would otherwise need an id and a sweep for each job.
    fn unpack_if_full(&mut self) -> Result<(), Abort> {
        let limits = self.buffer.limits();
        if let Layout::Packed(run) = &self.layout
            && (run.size() > limits.packed_bytes
                || (run.size() > limits.node_bytes && run.len() > 2))
        {
            let mut deque = Deque::default();
            for entry in run.entries() {
                deque.push(
                    &NoNodes,
                    &mut self.buffer,
                    End::Back,
                    &[],
                    entry?.value.bytes,
                )?;
            }
            self.layout = Layout::Large(deque);
        }
        Ok(())
    }
}

fn pop_name(end: End) -> &'static str {
    match end {
        End::Front => "LPOP",
        End::Back => "RPOP",
    }
}
