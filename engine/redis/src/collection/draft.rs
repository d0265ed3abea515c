//! Builds a value from pages, a few at a time. Between two steps only its header is in memory.
//!
//! That is efficient where pages add to the end. Large maps need a [`MapDraft`](super::MapDraft).

use trilith_store::abort::Abort;

use super::{
    ByteString, Collection, Context, Damaged, End, Hash, List, NodeWrites, Nodes, Page, Set,
    SortedSet, Stored, Stream, Type,
};
use crate::archive::data_ranges;
use crate::archive::rdb::Piece;

/// A value that is being built under an id, and has no key yet.
#[derive(Clone, Debug)]
pub struct Draft {
    pub of: Type,
    pub context: Context,
    pub id: u64,
    /// `None` while it is empty.
    pub record: Option<Stored>,
    /// The number of its elements.
    pub len: u64,
}

impl Draft {
    /// Adds pages, and returns the nodes that have to be stored before the next call. After a halt nothing has changed.
    ///
    /// # Errors
    /// Those of `nodes`.
    pub fn append(&mut self, nodes: &dyn Nodes, pages: &[Page]) -> Result<NodeWrites, Abort> {
        match self.of {
            Type::String => self.append_to::<ByteString>(nodes, pages),
            Type::List => self.append_to::<List>(nodes, pages),
            Type::Set => self.append_to::<Set>(nodes, pages),
            Type::SortedSet => self.append_to::<SortedSet>(nodes, pages),
            Type::Hash => self.append_to::<Hash>(nodes, pages),
            Type::Stream => self.append_to::<Stream>(nodes, pages),
        }
    }

    fn append_to<C: Fill>(
        &mut self,
        nodes: &dyn Nodes,
        pages: &[Page],
    ) -> Result<NodeWrites, Abort> {
        let mut value = match self.record.clone() {
            Some(record) => C::open(self.context.clone(), record)?,
            None => C::new(self.context.clone()),
        };
        if !all(pages, |page| value.fill(nodes, page))? {
            return Err(Damaged.into());
        }
        let (len, saved) = (value.len(), value.save(&mut || Ok(self.id))?);
        (self.len, self.record) = (len, saved.record);
        Ok(saved.nodes)
    }
}

/// A value that can be built from pages.
pub(crate) trait Fill: Collection {
    /// Returns false for a page of another type, or with an element that is there already.
    fn fill(&mut self, nodes: &dyn Nodes, page: &Page) -> Result<bool, Abort>;
}

impl Fill for ByteString {
    fn fill(&mut self, nodes: &dyn Nodes, page: &Page) -> Result<bool, Abort> {
        let Page::Bytes(bytes) = page else {
            return Ok(false);
        };
        let offset = self.size();
        for range in data_ranges(bytes) {
            self.write(nodes, offset + range.start, &bytes[range])?;
        }
        self.grow(nodes, offset + bytes.len())?;
        Ok(true)
    }
}

impl Fill for List {
    fn fill(&mut self, nodes: &dyn Nodes, page: &Page) -> Result<bool, Abort> {
        let Page::Elements(Piece::List(elements)) = page else {
            return Ok(false);
        };
        all(elements, |element| {
            self.push(nodes, End::Back, element).map(|()| true)
        })
    }
}

impl Fill for Set {
    fn fill(&mut self, nodes: &dyn Nodes, page: &Page) -> Result<bool, Abort> {
        let Page::Elements(Piece::Set(members)) = page else {
            return Ok(false);
        };
        all(members, |member| self.insert(nodes, member))
    }
}

impl Fill for SortedSet {
    fn fill(&mut self, nodes: &dyn Nodes, page: &Page) -> Result<bool, Abort> {
        let Page::Elements(Piece::SortedSet(members)) = page else {
            return Ok(false);
        };
        all(members, |(member, score)| {
            Ok(self.insert(nodes, member, *score)?.is_none())
        })
    }
}

impl Fill for Hash {
    fn fill(&mut self, nodes: &dyn Nodes, page: &Page) -> Result<bool, Abort> {
        let Page::Elements(Piece::Hash(fields)) = page else {
            return Ok(false);
        };
        self.insert_fields(nodes, fields)
    }
}

impl Fill for Stream {
    fn fill(&mut self, nodes: &dyn Nodes, page: &Page) -> Result<bool, Abort> {
        let Page::Elements(Piece::Stream(piece)) = page else {
            return Ok(false);
        };
        self.restore(nodes, piece.clone()).map(|()| true)
    }
}

/// Adds all items, and returns whether `add` was true for each.
fn all<T>(items: &[T], mut add: impl FnMut(&T) -> Result<bool, Abort>) -> Result<bool, Abort> {
    items
        .iter()
        .try_fold(true, |so_far, item| Ok(add(item)? && so_far))
}
