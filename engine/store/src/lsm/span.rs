//! The key ranges that tables and merges cover.

use std::ops::Bound;

/// A contiguous key range from `start` (inclusive) to `end`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span<'a> {
    /// The first key.
    pub start: &'a [u8],
    /// The upper bound: inclusive, exclusive or unbounded.
    pub end: Bound<&'a [u8]>,
}

impl<'a> Span<'a> {
    /// The entire key space.
    pub const ALL: Span<'static> = Span {
        start: b"",
        end: Bound::Unbounded,
    };

    /// Creates the half-open span `start..end`, which is unbounded if `end` is `None`.
    pub fn between(start: &'a [u8], end: Option<&'a [u8]>) -> Self {
        let end = end.map_or(Bound::Unbounded, Bound::Excluded);
        Self { start, end }
    }

    /// Whether the span contains no keys.
    pub fn is_empty(&self) -> bool {
        self.ends_before(self.start)
    }

    /// Whether every key of the span is smaller than `key`.
    #[inline]
    pub fn ends_before(&self, key: &[u8]) -> bool {
        match self.end {
            Bound::Included(end) => end < key,
            Bound::Excluded(end) => end <= key,
            Bound::Unbounded => false,
        }
    }

    #[inline]
    pub fn contains(&self, key: &[u8]) -> bool {
        self.start <= key && !self.ends_before(key)
    }

    /// Whether the two spans have a key in common.
    pub fn overlaps(&self, other: Span<'_>) -> bool {
        !self.ends_before(other.start) && !other.ends_before(self.start)
    }

    /// Returns the smallest span that contains both spans.
    #[must_use]
    pub fn join(self, other: Self) -> Self {
        Self {
            start: self.start.min(other.start),
            end: max_end(self.end, other.end),
        }
    }

    /// Returns the smallest span that contains all `spans`, or `None` if there are none.
    pub fn join_all(spans: impl IntoIterator<Item = Self>) -> Option<Self> {
        spans.into_iter().reduce(Self::join)
    }
}

/// Returns the greater of two upper bounds.
fn max_end<'a>(a: Bound<&'a [u8]>, b: Bound<&'a [u8]>) -> Bound<&'a [u8]> {
    let rank = |end| match end {
        Bound::Included(key) => Some((key, 1)),
        Bound::Excluded(key) => Some((key, 0)),
        Bound::Unbounded => None,
    };
    match (rank(a), rank(b)) {
        (Some(x), Some(y)) if x >= y => a,
        (Some(_), Some(_)) => b,
        _ => Bound::Unbounded,
    }
}
