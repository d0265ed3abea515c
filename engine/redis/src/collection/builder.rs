//! Builds a value incrementally from pages. Between increments, only its header is in memory.
//!
//! This is efficient when pages append to the end. Large maps need a [`MapBuilder`](super::MapBuilder).

use trilith_store::abort::Abort;

use super::{
    ByteString, ChunkWrites, Chunks, Collection, Context, Corrupt, End, Hash, List, Page, Set,
    SortedSet, StoredValue, Stream, Type,
};
use crate::archive::data_ranges;
use crate::archive::rdb::Piece;

/// A value under construction, which has a collection id but no key yet.
#[derive(Clone, Debug)]
pub struct ValueBuilder {
    pub kind: Type,
    pub context: Context,
    pub id: u64,
    /// `None` while the value is empty.
    pub record: Option<StoredValue>,
    /// The number of elements.
    pub len: u64,
}

impl ValueBuilder {
    /// Appends pages, and returns the chunks that must be stored before the next call. An abort changes nothing.
    pub fn append(&mut self, chunks: &dyn Chunks, pages: &[Page]) -> Result<ChunkWrites, Abort> {
        match self.kind {
            Type::String => self.append_to::<ByteString>(chunks, pages),
            Type::List => self.append_to::<List>(chunks, pages),
            Type::Set => self.append_to::<Set>(chunks, pages),
            Type::SortedSet => self.append_to::<SortedSet>(chunks, pages),
            Type::Hash => self.append_to::<Hash>(chunks, pages),
            Type::Stream => self.append_to::<Stream>(chunks, pages),
        }
    }

    fn append_to<C: AppendPage>(
        &mut self,
        chunks: &dyn Chunks,
        pages: &[Page],
    ) -> Result<ChunkWrites, Abort> {
        let mut value = match self.record.clone() {
            Some(record) => C::open(self.context.clone(), record)?,
            None => C::new(self.context.clone()),
        };
        if !add_all(pages, |page| value.append_page(chunks, page))? {
            return Err(Corrupt.into());
        }
        let (len, saved) = (value.len(), value.save(&mut || Ok(self.id))?);
        (self.len, self.record) = (len, saved.record);
        Ok(saved.chunks)
    }
}

/// A value that can be built from pages.
pub(crate) trait AppendPage: Collection {
    /// Appends a page. Returns false if the page is of another type or contains a duplicate element.
    fn append_page(&mut self, chunks: &dyn Chunks, page: &Page) -> Result<bool, Abort>;
}

impl AppendPage for ByteString {
    fn append_page(&mut self, chunks: &dyn Chunks, page: &Page) -> Result<bool, Abort> {
        let Page::Bytes(bytes) = page else {
            return Ok(false);
        };
        let offset = self.size();
        for range in data_ranges(bytes) {
            self.write(chunks, offset + range.start, &bytes[range])?;
        }
        self.grow(chunks, offset + bytes.len())?;
        Ok(true)
    }
}

impl AppendPage for List {
    fn append_page(&mut self, chunks: &dyn Chunks, page: &Page) -> Result<bool, Abort> {
        let Page::Elements(Piece::List(elements)) = page else {
            return Ok(false);
        };
        add_all(elements, |element| {
            self.push(chunks, End::Back, element).map(|()| true)
        })
    }
}

impl AppendPage for Set {
    fn append_page(&mut self, chunks: &dyn Chunks, page: &Page) -> Result<bool, Abort> {
        let Page::Elements(Piece::Set(members)) = page else {
            return Ok(false);
        };
        add_all(members, |member| self.insert(chunks, member))
    }
}

impl AppendPage for SortedSet {
    fn append_page(&mut self, chunks: &dyn Chunks, page: &Page) -> Result<bool, Abort> {
        let Page::Elements(Piece::SortedSet(members)) = page else {
            return Ok(false);
        };
        add_all(members, |(member, score)| {
            Ok(self.insert(chunks, member, *score)?.is_none())
        })
    }
}

impl AppendPage for Hash {
    fn append_page(&mut self, chunks: &dyn Chunks, page: &Page) -> Result<bool, Abort> {
        let Page::Elements(Piece::Hash(fields)) = page else {
            return Ok(false);
        };
        self.insert_fields(chunks, fields)
    }
}

impl AppendPage for Stream {
    fn append_page(&mut self, chunks: &dyn Chunks, page: &Page) -> Result<bool, Abort> {
        let Page::Elements(Piece::Stream(piece)) = page else {
            return Ok(false);
        };
        self.restore(chunks, piece.clone()).map(|()| true)
    }
}

/// Calls `add` on every item, and returns whether all calls returned true.
fn add_all<T>(items: &[T], mut add: impl FnMut(&T) -> Result<bool, Abort>) -> Result<bool, Abort> {
    items
        .iter()
        .try_fold(true, |all_added, item| Ok(add(item)? && all_added))
}
