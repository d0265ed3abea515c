//! A run: entries one after another. Packed records, buckets, leaves and inner nodes are all runs.
//!
//! ```text
//! run   = count varint · entry*          no bytes at all are an empty run too
//! entry = part (key) · part (value)
//! part  = varint (length · 2 + overflows) · that many bytes
//! ```
//!
//! A run is searched where it lies. A change copies it once, into an allocation of the exact size.

use std::ops::Range;

use bytes::Bytes;

use super::{Damaged, End};
use trilith_store::codec::{Decoder, put_varint};

/// A key or a value in a run.
#[derive(Clone, Copy)]
pub(super) struct Part<'a> {
    pub(super) bytes: &'a [u8],
    /// Whether `bytes` only refer to a node that has the content: see [`super::overflow`].
    pub(super) overflows: bool,
}

impl<'a> Part<'a> {
    pub(super) const EMPTY: Self = Self::inline(&[]);

    pub(super) const fn inline(bytes: &'a [u8]) -> Self {
        Self {
            bytes,
            overflows: false,
        }
    }

    fn tag(self) -> u64 {
        (self.bytes.len() as u64) << 1 | u64::from(self.overflows)
    }

    pub(super) fn size(self) -> usize {
        varint_size(self.tag()) + self.bytes.len()
    }

    #[cfg_attr(not(target_family = "wasm"), inline(always))]
    fn encode(self, out: &mut Vec<u8>) {
        put_varint(out, self.tag());
        out.extend_from_slice(self.bytes);
    }

    #[inline(always)]
    fn decode(decoder: &mut Decoder<'a>) -> Option<Self> {
        Self::take(decoder.varint()?, decoder)
    }

    #[inline(always)]
    fn take(tag: u64, decoder: &mut Decoder<'a>) -> Option<Self> {
        let bytes = decoder.take(usize::try_from(tag >> 1).ok()?)?;
        Some(Self {
            bytes,
            overflows: tag & 1 == 1,
        })
    }
}

/// A key and its value.
pub(super) type Pair<'a> = (Part<'a>, Part<'a>);

fn varint_size(value: u64) -> usize {
    (value | 1).ilog2() as usize / 7 + 1
}

/// Adjacent entries of a run; without entries, a position between two.
#[derive(Clone, Copy)]
pub(super) struct Span {
    /// The number of entries before it.
    pub(super) index: usize,
    pub(super) len: usize,
    start: usize,
    end: usize,
}

impl Span {
    /// The position before its first entry.
    pub(super) fn before(self) -> Self {
        Self {
            len: 0,
            end: self.start,
            ..self
        }
    }

    /// The position after its last entry.
    pub(super) fn after(self) -> Self {
        Self {
            index: self.index + self.len,
            len: 0,
            start: self.end,
            end: self.end,
        }
    }
}

/// An entry, and where it lies.
#[derive(Clone, Copy)]
pub(super) struct Entry<'a> {
    pub(super) key: Part<'a>,
    pub(super) value: Part<'a>,
    pub(super) span: Span,
}

impl<'a> Entry<'a> {
    pub(super) fn pair(&self) -> Pair<'a> {
        (self.key, self.value)
    }

    /// Where the bytes of its value begin in the run.
    pub(super) fn value_offset(&self) -> usize {
        self.span.end - self.value.bytes.len()
    }
}

/// Receives entries, each with the run that it lies in.
pub(super) type Visitor<'a> = dyn FnMut(&Run, Entry<'_>) -> Result<(), Damaged> + 'a;

/// See the module.
#[derive(Clone, Debug, Default)]
pub(super) struct Run {
    bytes: Bytes,
    len: usize,
    /// The offset of the first entry.
    start: usize,
}

impl Run {
    /// Checks the count only. Entries are checked as they are read.
    pub(super) fn decode(bytes: Bytes) -> Result<Self, Damaged> {
        if bytes.is_empty() {
            return Ok(Self::default());
        }
        let mut decoder = Decoder::new(&bytes);
        let len = decoder.varint().ok_or(Damaged)?;
        let rest = decoder.rest().len();
        if len > rest as u64 / 2 {
            return Err(Damaged);
        }
        Ok(Self {
            len: len as usize,
            start: bytes.len() - rest,
            bytes,
        })
    }

    pub(super) fn of(pairs: &[Pair<'_>]) -> Self {
        Self::assemble(pairs.len(), [], pairs, [])
    }

    /// The run of `len` entries: the encoded ones `before`, then `pairs`, then the encoded ones `after`.
    #[inline]
    fn assemble<const B: usize, const A: usize>(
        len: usize,
        before: [&[u8]; B],
        pairs: &[Pair<'_>],
        after: [&[u8]; A],
    ) -> Self {
        let start = varint_size(len as u64);
        let len_of = |kept: &[&[u8]]| kept.iter().map(|bytes| bytes.len()).sum::<usize>();
        let added = pairs.iter().map(|(key, value)| key.size() + value.size());
        let size = start + len_of(&before) + added.sum::<usize>() + len_of(&after);
        let mut out = Vec::with_capacity(size);
        put_varint(&mut out, len as u64);
        before.iter().for_each(|bytes| out.extend_from_slice(bytes));
        for (key, value) in pairs {
            key.encode(&mut out);
            value.encode(&mut out);
        }
        after.iter().for_each(|bytes| out.extend_from_slice(bytes));
        Self {
            bytes: out.into(),
            len,
            start,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The number of its bytes.
    pub(super) fn size(&self) -> usize {
        self.bytes.len()
    }

    pub(super) fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    pub(super) fn into_bytes(self) -> Bytes {
        self.bytes
    }

    #[inline]
    pub(super) fn entries(&self) -> Entries<'_> {
        self.entries_in(Span {
            len: self.len,
            end: self.size(),
            ..self.end(End::Front)
        })
    }

    #[inline]
    pub(super) fn entries_in(&self, span: Span) -> Entries<'_> {
        Entries {
            decoder: Decoder::new(&self.bytes[span.start..span.end]),
            indexes: span.index..span.index + span.len,
            end: span.end,
        }
    }

    /// The first entry of `span`.
    pub(super) fn entry_at(&self, span: Span) -> Result<Entry<'_>, Damaged> {
        self.entries_in(span).next().ok_or(Damaged)?
    }

    pub(super) fn entry(&self, index: usize) -> Result<Entry<'_>, Damaged> {
        let (_, before) = self.skip_while(|at, _| at < index)?;
        self.entry_after(before)?.ok_or(Damaged)
    }

    /// The entry at a position, unless that is the end.
    #[cfg_attr(not(target_family = "wasm"), inline(always))]
    pub(super) fn entry_after(&self, position: Span) -> Result<Option<Entry<'_>>, Damaged> {
        let rest = Span {
            len: self.len - position.index,
            end: self.size(),
            ..position
        };
        self.entries_in(rest).next().transpose()
    }

    /// Skips the entries for whose index and key `passes` is true. Returns the positions before and after the last of
    /// them. Most of a search is spent here, so this decodes no more than it has to.
    #[inline(always)]
    pub(super) fn skip_while(
        &self,
        mut passes: impl FnMut(usize, Part<'_>) -> bool,
    ) -> Result<(Span, Span), Damaged> {
        self.skip(|index, key, _| passes(index, key))
    }

    /// Skips `first` entries, and then those whose first bytes show that they are below `key`. It may stop early.
    #[inline(always)]
    pub(super) fn skip_below(&self, first: usize, key: &[u8]) -> Result<(Span, Span), Damaged> {
        let bound = prefix(key);
        // Separators are short, and branches on their length would be mispredicted. The bytes after one can only raise
        // its prefix.
        self.skip(|index, stored, onwards| {
            index < first || (!stored.overflows && prefix(onwards) < bound)
        })
    }

    /// `passes` also gets the bytes from the key to the end of the run.
    #[inline(always)]
    fn skip(
        &self,
        mut passes: impl FnMut(usize, Part<'_>, &[u8]) -> bool,
    ) -> Result<(Span, Span), Damaged> {
        let (mut rest, mut index) = (Decoder::new(&self.bytes[self.start..]), 0);
        let mut last_len = rest.rest().len();
        while index < self.len {
            let mut next = rest;
            let tag = next.varint().ok_or(Damaged)?;
            let onwards = next.rest();
            if !passes(index, Part::take(tag, &mut next).ok_or(Damaged)?, onwards) {
                break;
            }
            Part::decode(&mut next).ok_or(Damaged)?;
            (last_len, rest, index) = (rest.rest().len(), next, index + 1);
        }
        let position = |index, left| Span {
            index,
            len: 0,
            start: self.size() - left,
            end: self.size() - left,
        };
        let before = position(index.saturating_sub(1), last_len);
        Ok((before, position(index, rest.rest().len())))
    }

    #[inline]
    pub(super) fn find(
        &self,
        mut is_it: impl FnMut(&Entry<'_>) -> bool,
    ) -> Result<Option<Entry<'_>>, Damaged> {
        for entry in self.entries() {
            let entry = entry?;
            if is_it(&entry) {
                return Ok(Some(entry));
            }
        }
        Ok(None)
    }

    /// Visits the entries at those of `indexes` that it has.
    pub(super) fn visit(
        &self,
        indexes: Range<u64>,
        visitor: &mut Visitor<'_>,
    ) -> Result<(), Damaged> {
        let end = indexes.end.min(self.len as u64);
        if indexes.start >= end {
            return Ok(());
        }
        for entry in self.entries().take(end as usize) {
            let entry = entry?;
            if entry.span.index as u64 >= indexes.start {
                visitor(self, entry)?;
            }
        }
        Ok(())
    }

    /// The position before the first entry, or after the last.
    pub(super) fn end(&self, end: End) -> Span {
        let (index, start) = match end {
            End::Front => (0, self.start),
            End::Back => (self.len, self.size()),
        };
        Span {
            index,
            len: 0,
            start,
            end: start,
        }
    }

    /// Up to `len` entries from `index` on.
    pub(super) fn span(&self, index: u64, len: u64) -> Result<Span, Damaged> {
        if index >= self.len as u64 {
            return Ok(self.end(End::Back));
        }
        let len = len.min(self.len as u64 - index) as usize;
        let first = self.entry(index as usize)?.span;
        let mut end = first.start;
        for entry in self.entries_in(Span {
            len,
            end: self.size(),
            ..first
        }) {
            end = entry?.span.end;
        }
        Ok(Span { len, end, ..first })
    }

    /// A copy with `pairs` in the place of `span`.
    #[must_use]
    pub(super) fn splice(&self, span: Span, pairs: &[Pair<'_>]) -> Self {
        let (before, after) = (&self.bytes[self.start..span.start], &self.bytes[span.end..]);
        Self::assemble(self.len - span.len + pairs.len(), [before], pairs, [after])
    }

    /// A copy without the entry `old`, and with `pair` at the position `to`.
    #[must_use]
    pub(super) fn relocate(&self, old: Span, to: Span, pair: Pair<'_>) -> Self {
        let bytes = &self.bytes[..];
        if to.start <= old.start {
            let after = [&bytes[to.start..old.start], &bytes[old.end..]];
            Self::assemble(self.len, [&bytes[self.start..to.start]], &[pair], after)
        } else {
            let before = [&bytes[self.start..old.start], &bytes[old.end..to.start]];
            Self::assemble(self.len, before, &[pair], [&bytes[to.start..]])
        }
    }

    /// The entries before `at`, and the others.
    pub(super) fn split(&self, at: Span) -> (Self, Self) {
        (
            Self::assemble(at.index, [&self.bytes[self.start..at.start]], &[], []),
            Self::assemble(self.len - at.index, [&self.bytes[at.start..]], &[], []),
        )
    }

    /// A copy of the entries in `span`.
    #[must_use]
    pub(super) fn slice(&self, span: Span) -> Self {
        Self::assemble(span.len, [&self.bytes[span.start..span.end]], &[], [])
    }

    #[must_use]
    pub(super) fn concat(&self, other: &Self) -> Self {
        let both = [&self.bytes[self.start..], &other.bytes[other.start..]];
        Self::assemble(self.len + other.len, both, &[], [])
    }
}

/// Entries of a run, in order.
pub(super) struct Entries<'a> {
    decoder: Decoder<'a>,
    indexes: Range<usize>,
    /// The offset in the run at which the decoder ends.
    end: usize,
}

impl<'a> Iterator for Entries<'a> {
    type Item = Result<Entry<'a>, Damaged>;

    #[inline(always)]
    fn next(&mut self) -> Option<Self::Item> {
        let index = self.indexes.next()?;
        let start = self.end - self.decoder.rest().len();
        let (Some(key), Some(value)) = (
            Part::decode(&mut self.decoder),
            Part::decode(&mut self.decoder),
        ) else {
            return Some(Err(Damaged));
        };
        let end = self.end - self.decoder.rest().len();
        let span = Span {
            index,
            len: 1,
            start,
            end,
        };
        Some(Ok(Entry { key, value, span }))
    }
}

/// Whether two keys are equal. The keys of a run mostly differ in their last byte, which saves the call to `memcmp`.
#[inline]
pub(super) fn same(one: &[u8], other: &[u8]) -> bool {
    one.len() == other.len() && one.last() == other.last() && one == other
}

/// The order of two keys. Those of a tree mostly differ in their first eight bytes: a score, or a time.
#[inline(always)]
pub(super) fn order(one: &[u8], other: &[u8]) -> std::cmp::Ordering {
    (prefix(one).cmp(&prefix(other))).then_with(|| one.cmp(other))
}

/// The first eight bytes as a big-endian number, padded with zeroes. Separators are shorter, and of varying length,
/// which a loop would mispredict.
#[inline(always)]
fn prefix(key: &[u8]) -> u64 {
    if let Some(first) = key.first_chunk() {
        return u64::from_be_bytes(*first);
    }
    if let (Some(first), Some(last)) = (key.first_chunk(), key.last_chunk()) {
        let word = |bytes: &[u8; 4]| u64::from(u32::from_be_bytes(*bytes));
        return word(first) << 32 | word(last) << (64 - 8 * key.len());
    }
    let byte = |at: usize| {
        key.get(at)
            .map_or(0, |&byte| u64::from(byte) << (56 - 8 * at))
    };
    byte(0) | byte(1) | byte(2)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn keys_are_in_the_order_of_their_bytes(
            one in prop::collection::vec(0_u8..2, 0..11),
            other in prop::collection::vec(0_u8..2, 0..11),
        ) {
            prop_assert_eq!(order(&one, &other), one.cmp(&other));
        }
    }
}
