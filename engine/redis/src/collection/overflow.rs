//! Overflow nodes: a long key or value lies in a node of its own, so that changes of its neighbours do not rewrite it.
//!
//! The run then holds `node varint · length varint · hint`. The hint answers most comparisons without the node: it is
//! the key's hash in a hash table, the key's first bytes in a tree, and empty for a value.

use std::borrow::Cow;
use std::ops::Range;

use bytes::Bytes;

use super::buffer::Buffer;
use super::paging::{MAX_PAGE_BYTES, within};
use super::run::{Entry, Part, Run, Span};
use super::{Collection, Damaged, End, Nodes};
use trilith_store::abort::Abort;
use trilith_store::codec::{Decoder, put_varint};

/// What an element takes in memory once it is decoded, besides its bytes.
pub(super) const ELEMENT_BYTES: u64 = 96;

/// A reference to an overflow node.
pub(super) struct Overflow<'a> {
    pub(super) node: u64,
    pub(super) len: usize,
    pub(super) hint: &'a [u8],
}

impl<'a> Part<'a> {
    /// The reference, unless the content is inline.
    #[inline]
    pub(super) fn overflow(self) -> Result<Option<Overflow<'a>>, Damaged> {
        if !self.overflows {
            return Ok(None);
        }
        let mut decoder = Decoder::new(self.bytes);
        let node = decoder.varint().ok_or(Damaged)?;
        let len = usize::try_from(decoder.varint().ok_or(Damaged)?).map_err(|_| Damaged)?;
        Ok(Some(Overflow {
            node,
            len,
            hint: decoder.rest(),
        }))
    }
}

/// A part that is ready to go into a run. Its overflow node, if it needs one, is written.
pub(super) struct NewPart<'a> {
    bytes: Cow<'a, [u8]>,
    overflows: bool,
}

impl NewPart<'_> {
    /// Takes over a part, with its overflow node.
    pub(super) fn moved(part: Part<'_>) -> Self {
        Self {
            bytes: part.bytes.to_vec().into(),
            overflows: part.overflows,
        }
    }

    pub(super) fn part(&self) -> Part<'_> {
        Part {
            bytes: &self.bytes,
            overflows: self.overflows,
        }
    }
}

impl Buffer {
    /// The part for `content`, which overflows if it is longer than `inline_max`.
    pub(super) fn new_part<'a>(
        &mut self,
        content: &'a [u8],
        inline_max: usize,
        hint: &[u8],
    ) -> NewPart<'a> {
        if content.len() <= inline_max {
            return NewPart {
                bytes: content.into(),
                overflows: false,
            };
        }
        let mut reference = Vec::with_capacity(16 + hint.len());
        put_varint(&mut reference, self.add(Bytes::copy_from_slice(content)));
        put_varint(&mut reference, content.len() as u64);
        reference.extend_from_slice(hint);
        NewPart {
            bytes: reference.into(),
            overflows: true,
        }
    }

    /// The content of a part of `run`.
    pub(super) fn content(
        &self,
        nodes: &dyn Nodes,
        run: &Run,
        part: Part<'_>,
    ) -> Result<Bytes, Abort> {
        match part.overflow()? {
            Some(overflow) => self.read(nodes, overflow.node),
            None => Ok(run.bytes().slice_ref(part.bytes)),
        }
    }

    /// About the size of `count` elements of `whole`. If their mean size suggests that they fit one step, their `contents`
    /// have to confirm that.
    pub(super) fn estimate_bytes(
        &self,
        whole: &impl Collection,
        count: u64,
        contents: impl FnOnce() -> Result<Contents, Abort>,
    ) -> Result<u64, Abort> {
        let by_mean = whole.bytes() / whole.len().max(1) * count;
        if self.is_legacy() || !(by_mean..whole.bytes()).contains(&self.limits().step_bytes()) {
            return Ok(by_mean);
        }
        Ok(by_mean.max(contents()?.overflow_bytes()))
    }

    /// Removes the part's overflow node, if it has one.
    pub(super) fn free(&mut self, part: Part<'_>) -> Result<(), Damaged> {
        if let Some(overflow) = part.overflow()? {
            self.remove(overflow.node, overflow.len);
        }
        Ok(())
    }

    /// Removes the overflow nodes of these entries.
    pub(super) fn free_entries(&mut self, run: &Run, span: Span) -> Result<(), Damaged> {
        for entry in run.entries_in(span) {
            let entry = entry?;
            self.free(entry.key)?;
            self.free(entry.value)?;
        }
        Ok(())
    }
}

/// Collects the contents of entries. Overflow nodes are read at the end, so that one halt loads them all.
pub(super) struct Contents {
    pairs: Vec<(Bytes, Bytes)>,
    missing: Vec<Missing>,
}

/// A part that is still to be read.
struct Missing {
    pair: usize,
    is_key: bool,
    node: u64,
    len: usize,
}

impl Contents {
    /// Charges for `len` entries that are going to be [pushed](Self::push).
    #[inline]
    pub(super) fn for_len(nodes: &dyn Nodes, len: u64) -> Result<Self, Abort> {
        nodes.charge(len.saturating_mul(ELEMENT_BYTES))?;
        Ok(Self {
            pairs: Vec::new(),
            missing: Vec::new(),
        })
    }

    /// Charges for those of `ranks` that a collection of `len` entries has.
    #[inline]
    pub(super) fn for_ranks(
        nodes: &dyn Nodes,
        ranks: &Range<u64>,
        len: u64,
    ) -> Result<Self, Abort> {
        let ranks = within(ranks, 0, len);
        Self::for_len(nodes, ranks.end - ranks.start)
    }

    pub(super) fn len(&self) -> usize {
        self.pairs.len()
    }

    /// The size of the long parts, which have not been read yet.
    pub(super) fn overflow_bytes(&self) -> u64 {
        self.missing
            .iter()
            .map(|part| part.len as u64)
            .fold(0, u64::saturating_add)
    }

    pub(super) fn push(&mut self, run: &Run, entry: Entry<'_>) -> Result<(), Damaged> {
        let pair = (
            self.inline(run, entry.key, true)?,
            self.inline(run, entry.value, false)?,
        );
        self.pairs.push(pair);
        Ok(())
    }

    /// Charges for the entries of a run, and adds them.
    pub(super) fn push_all(&mut self, nodes: &dyn Nodes, run: &Run) -> Result<(), Abort> {
        nodes.charge(run.len() as u64 * ELEMENT_BYTES)?;
        self.pairs.reserve(run.len());
        Ok(run.entries().try_for_each(|entry| self.push(run, entry?))?)
    }

    #[inline]
    fn inline(&mut self, run: &Run, part: Part<'_>, is_key: bool) -> Result<Bytes, Damaged> {
        let Some(overflow) = part.overflow()? else {
            return Ok(run.bytes().slice_ref(part.bytes));
        };
        self.missing.push(Missing {
            pair: self.pairs.len(),
            is_key,
            node: overflow.node,
            len: overflow.len,
        });
        Ok(Bytes::new())
    }

    /// Keeps only as many entries at one end as a page may load. Legacy entries are charged by the page, and keep theirs.
    pub(super) fn page(self, buffer: &Buffer, from: End) -> Self {
        let mut bytes = 0_usize;
        let fills = |part: &&Missing| {
            bytes = bytes.saturating_add(part.len);
            bytes >= MAX_PAGE_BYTES
        };
        let kept = match from {
            _ if buffer.is_legacy() => None,
            End::Front => self.missing.iter().find(fills).map(|last| 0..last.pair + 1),
            End::Back => self
                .missing
                .iter()
                .rfind(fills)
                .map(|first| first.pair..self.len()),
        };
        match kept {
            Some(kept) => self.only(kept),
            None => self,
        }
    }

    /// Keeps only the entries at these places.
    pub(super) fn only(mut self, kept: Range<usize>) -> Self {
        self.missing.retain(|part| kept.contains(&part.pair));
        self.missing
            .iter_mut()
            .for_each(|part| part.pair -= kept.start);
        self.pairs = self.pairs.drain(kept).collect();
        self
    }

    /// Copies the inline parts and charges for them, so that they do not keep their nodes in memory.
    pub(super) fn copied(mut self, nodes: &dyn Nodes) -> Result<Self, Abort> {
        for (key, value) in &mut self.pairs {
            nodes.charge((key.len() + value.len()) as u64)?;
            (*key, *value) = (Bytes::copy_from_slice(key), Bytes::copy_from_slice(value));
        }
        Ok(self)
    }

    /// Leaves the values in overflow nodes empty.
    pub(super) fn without_long_values(mut self) -> Self {
        self.missing.retain(|part| part.is_key);
        self
    }

    pub(super) fn finish(
        mut self,
        nodes: &dyn Nodes,
        buffer: &Buffer,
    ) -> Result<Vec<(Bytes, Bytes)>, Abort> {
        buffer.prefetch(nodes, self.missing.iter().map(|part| part.node))?;
        for Missing {
            pair, is_key, node, ..
        } in self.missing
        {
            let (key, value) = &mut self.pairs[pair];
            *(if is_key { key } else { value }) = buffer.read(nodes, node)?;
        }
        Ok(self.pairs)
    }
}
