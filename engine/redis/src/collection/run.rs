//! A run is an encoded sequence of key-value entries. Packed records, buckets, leaves and inner chunks are all runs.
//!
//! ```text
//! run   = count varint · entry*          zero bytes are also an empty run
//! entry = part (key) · part (value)
//! part  = varint (length · 2 + overflows) · that many bytes
//! ```
//!
//! A run is searched in place, without decoding it first. A change copies it once, into an allocation of the exact size.

use std::ops::Range;

use bytes::Bytes;

use super::{Corrupt, End};
use trilith_store::codec::{Decoder, put_varint};

/// A key or a value in a run.
#[derive(Clone, Copy)]
pub(super) struct Part<'a> {
    pub(super) bytes: &'a [u8],
    /// Whether `bytes` is a reference to an overflow chunk instead of the content: see [`super::overflow`].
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
        Self::decode_with_tag(decoder.varint()?, decoder)
    }

    #[inline(always)]
    fn decode_with_tag(tag: u64, decoder: &mut Decoder<'a>) -> Option<Self> {
        let bytes = decoder.take(usize::try_from(tag >> 1).ok()?)?;
        let overflows = tag & 1 == 1;
        Some(Self { bytes, overflows })
    }
}

pub(super) type Pair<'a> = (Part<'a>, Part<'a>);

fn varint_size(value: u64) -> usize {
    (value | 1).ilog2() as usize / 7 + 1
}

/// A range of adjacent entries in a run. An empty span is a position between two entries.
#[derive(Clone, Copy)]
pub(super) struct Span {
    /// The index of the span's first entry.
    pub(super) index: usize,
    pub(super) len: usize,
    start: usize,
    end: usize,
}

impl Span {
    /// The position before the span's first entry.
    pub(super) fn before(self) -> Self {
        Self {
            len: 0,
            end: self.start,
            ..self
        }
    }

    /// The position after the span's last entry.
    pub(super) fn after(self) -> Self {
        Self {
            index: self.index + self.len,
            len: 0,
            start: self.end,
            end: self.end,
        }
    }
}

/// A decoded entry and its position in the run.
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

    /// The offset of the value's bytes in the run.
    pub(super) fn value_offset(&self) -> usize {
        self.span.end - self.value.bytes.len()
    }
}

/// A callback that receives each entry with the run that contains it.
pub(super) type Visitor<'a> = dyn FnMut(&Run, Entry<'_>) -> Result<(), Corrupt> + 'a;

/// An immutable, encoded sequence of key-value entries.
#[derive(Clone, Debug, Default)]
pub(super) struct Run {
    bytes: Bytes,
    len: usize,
    /// The offset of the first entry.
    start: usize,
}

impl Run {
    /// Decodes a run, validating only its count. Entries are validated as they are read.
    pub(super) fn decode(bytes: Bytes) -> Result<Self, Corrupt> {
        if bytes.is_empty() {
            return Ok(Self::default());
        }
        let mut decoder = Decoder::new(&bytes);
        let len = decoder.varint().ok_or(Corrupt)?;
        let rest = decoder.rest().len();
        if len > rest as u64 / 2 {
            return Err(Corrupt);
        }
        Ok(Self {
            len: len as usize,
            start: bytes.len() - rest,
            bytes,
        })
    }

    pub(super) fn from_pairs(pairs: &[Pair<'_>]) -> Self {
        Self::assemble(pairs.len(), [], pairs, [])
    }

    /// Builds a run of `len` entries: the encoded entries `before`, then `pairs`, then the encoded entries `after`.
    #[inline]
    fn assemble<const B: usize, const A: usize>(
        len: usize,
        before: [&[u8]; B],
        pairs: &[Pair<'_>],
        after: [&[u8]; A],
    ) -> Self {
        let start = varint_size(len as u64);
        let total_len = |slices: &[&[u8]]| slices.iter().map(|bytes| bytes.len()).sum::<usize>();
        let added = pairs.iter().map(|(key, value)| key.size() + value.size());
        let size = start + total_len(&before) + added.sum::<usize>() + total_len(&after);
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

    /// The encoded size in bytes.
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
    pub(super) fn entry_at(&self, span: Span) -> Result<Entry<'_>, Corrupt> {
        self.entries_in(span).next().ok_or(Corrupt)?
    }

    pub(super) fn entry(&self, index: usize) -> Result<Entry<'_>, Corrupt> {
        let (_, before) = self.skip_while(|at, _| at < index)?;
        self.entry_after(before)?.ok_or(Corrupt)
    }

    /// The entry that starts at `position`, or `None` at the end of the run.
    #[cfg_attr(not(target_family = "wasm"), inline(always))]
    pub(super) fn entry_after(&self, position: Span) -> Result<Option<Entry<'_>>, Corrupt> {
        let rest = Span {
            len: self.len - position.index,
            end: self.size(),
            ..position
        };
        self.entries_in(rest).next().transpose()
    }

    /// Skips entries while `predicate` is true for their index and key. Returns the positions before and after the last
    /// skipped entry. This is the hot loop of a search, so it decodes as little as possible.
    #[inline(always)]
    pub(super) fn skip_while(
        &self,
        mut predicate: impl FnMut(usize, Part<'_>) -> bool,
    ) -> Result<(Span, Span), Corrupt> {
        self.skip(|index, key, _| predicate(index, key), |_| ())
    }

    /// Skips `first` entries, and then those whose 8-byte prefix is below that of `key`. May stop before the last entry
    /// below `key`. `on_skip` receives the value of each skipped entry.
    #[inline(always)]
    pub(super) fn skip_below(
        &self,
        first: usize,
        key: &[u8],
        on_skip: impl FnMut(Part<'_>),
    ) -> Result<(Span, Span), Corrupt> {
        let bound = prefix(key);
        // Separators are short, and branching on their length would be mispredicted. So the 8-byte prefix may include bytes
        // after the separator. That can only increase the prefix, so no entry is wrongly skipped.
        let is_below = |index, stored: Part<'_>, tail: &[u8]| {
            index < first || (!stored.overflows && prefix(tail) < bound)
        };
        self.skip(is_below, on_skip)
    }

    /// Like [`Self::skip_while`], but `predicate` also receives the bytes from the key to the end of the run.
    #[inline(always)]
    fn skip(
        &self,
        mut predicate: impl FnMut(usize, Part<'_>, &[u8]) -> bool,
        mut on_skip: impl FnMut(Part<'_>),
    ) -> Result<(Span, Span), Corrupt> {
        let (mut rest, mut index) = (Decoder::new(&self.bytes[self.start..]), 0);
        let mut last_len = rest.rest().len();
        while index < self.len {
            let mut next = rest;
            let tag = next.varint().ok_or(Corrupt)?;
            let tail = next.rest();
            let key = Part::decode_with_tag(tag, &mut next).ok_or(Corrupt)?;
            if !predicate(index, key, tail) {
                break;
            }
            on_skip(Part::decode(&mut next).ok_or(Corrupt)?);
            (last_len, rest, index) = (rest.rest().len(), next, index + 1);
        }
        let position = |index, remaining| Span {
            index,
            len: 0,
            start: self.size() - remaining,
            end: self.size() - remaining,
        };
        let before = position(index.saturating_sub(1), last_len);
        Ok((before, position(index, rest.rest().len())))
    }

    #[inline]
    pub(super) fn find(
        &self,
        mut predicate: impl FnMut(&Entry<'_>) -> bool,
    ) -> Result<Option<Entry<'_>>, Corrupt> {
        for entry in self.entries() {
            let entry = entry?;
            if predicate(&entry) {
                return Ok(Some(entry));
            }
        }
        Ok(None)
    }

    /// Visits the entries at `indexes`, clamped to the run's length.
    pub(super) fn visit(
        &self,
        indexes: Range<u64>,
        visitor: &mut Visitor<'_>,
    ) -> Result<(), Corrupt> {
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

    /// The span of up to `len` entries starting at `index`.
    pub(super) fn span(&self, index: u64, len: u64) -> Result<Span, Corrupt> {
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

    /// Returns a copy with `span` replaced by `pairs`.
    #[must_use]
    pub(super) fn splice(&self, span: Span, pairs: &[Pair<'_>]) -> Self {
        let (before, after) = (&self.bytes[self.start..span.start], &self.bytes[span.end..]);
        Self::assemble(self.len - span.len + pairs.len(), [before], pairs, [after])
    }

    /// Returns a copy with the entry `old` removed and `pair` inserted at the position `to`.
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

    /// Splits the run into the entries before `at` and the rest.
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
        let slices = [&self.bytes[self.start..], &other.bytes[other.start..]];
        Self::assemble(self.len + other.len, slices, &[], [])
    }
}

/// An iterator over the entries of a run.
pub(super) struct Entries<'a> {
    decoder: Decoder<'a>,
    indexes: Range<usize>,
    /// The offset in the run at which the decoder ends.
    end: usize,
}

impl<'a> Iterator for Entries<'a> {
    type Item = Result<Entry<'a>, Corrupt>;

    #[inline(always)]
    fn next(&mut self) -> Option<Self::Item> {
        let index = self.indexes.next()?;
        let start = self.end - self.decoder.rest().len();
        let key = Part::decode(&mut self.decoder);
        let (Some(key), Some(value)) = (key, Part::decode(&mut self.decoder)) else {
            return Some(Err(Corrupt));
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

/// Whether two keys are equal. Keys in a run usually differ near their end, so checking that first avoids a `memcmp` call.
/// The last byte alone would not do: it is equal in a tenth of all numbered keys.
#[inline]
pub(super) fn keys_equal(a: &[u8], b: &[u8]) -> bool {
    a.len() == b.len()
        && match (a.last_chunk::<8>(), b.last_chunk::<8>()) {
            (Some(a_end), Some(b_end)) => a_end == b_end && a == b,
            _ => prefix(a) == prefix(b),
        }
}

/// Compares two keys bytewise. Tree keys usually differ in their first eight bytes (a score or a time), so those come
/// first.
#[inline(always)]
pub(super) fn compare_keys(a: &[u8], b: &[u8]) -> std::cmp::Ordering {
    (prefix(a).cmp(&prefix(b))).then_with(|| a.cmp(b))
}

/// The first eight bytes as a big-endian number, padded with zeroes. There is no loop, because separators are short and
/// vary in length, which would cause branch mispredictions.
#[inline(always)]
pub(super) fn prefix(key: &[u8]) -> u64 {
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
            a in prop::collection::vec(0_u8..2, 0..11),
            b in prop::collection::vec(0_u8..2, 0..11),
        ) {
            prop_assert_eq!(compare_keys(&a, &b), a.cmp(&b));
        }

        #[test]
        fn keys_that_differ_in_any_byte_are_not_equal(key in prop::collection::vec(any::<u8>(), 0..20)) {
            prop_assert!(keys_equal(&key, &key));
            prop_assert!(!keys_equal(&key, &[&key[..], &[0]].concat()));
            for index in 0..key.len() {
                let mut other = key.clone();
                other[index] ^= 1;
                prop_assert!(!keys_equal(&key, &other));
            }
        }
    }
}
