//! Intervals of a sorted set, bounded by ranks, scores or members. Each resolves to a range of ranks in O(log n).

use std::ops::Range;

use crate::collection::{Chunks, Collection, End, SortedSet};
use crate::command::parse::elements::index_range;
use crate::command::{Reply, parse_integer};
use crate::double;
use trilith_store::abort::Abort;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum BoundKind {
    Rank,
    Score,
    Member,
}

#[derive(Clone, Copy)]
pub enum Interval<'a> {
    /// Inclusive indexes in ascending order; negative indexes count from the end.
    Indexes(i64, i64),
    /// The elements between a lower and an upper boundary.
    Between(Boundary<'a>, Boundary<'a>),
}

/// A position between elements.
#[derive(Clone, Copy)]
pub enum Boundary<'a> {
    BeforeAll,
    AfterAll,
    Score { score: f64, is_after: bool },
    Member { member: &'a [u8], is_after: bool },
}

impl<'a> Interval<'a> {
    /// Parses `start` and `stop`, which are relative to the end `from`.
    pub fn parse(by: BoundKind, from: End, start: &'a [u8], stop: &'a [u8]) -> Result<Self, Reply> {
        let (low, high) = match from {
            End::Front => (start, stop),
            End::Back => (stop, start),
        };
        let index = |arg| {
            let index = parse_integer(arg).ok_or(Reply::NOT_AN_INTEGER);
            index.map(|index| if from == End::Back { -1 - index } else { index })
        };
        let boundary = match by {
            BoundKind::Rank => return Ok(Self::Indexes(index(low)?, index(high)?)),
            BoundKind::Score => Boundary::parse_score,
            BoundKind::Member => Boundary::parse_member,
        };
        Ok(Self::Between(boundary(low, false)?, boundary(high, true)?))
    }

    /// The ranks of the interval's elements. The range never ends before it starts.
    pub fn ranks(self, set: &SortedSet, chunks: &dyn Chunks) -> Result<Range<u64>, Abort> {
        match self {
            Self::Indexes(start, stop) => Ok(index_range(start, stop, set.len())),
            Self::Between(low, high) => {
                let start = low.rank(set, chunks)?;
                Ok(start..high.rank(set, chunks)?.max(start))
            }
        }
    }
}

impl<'a> Boundary<'a> {
    fn parse_score(arg: &'a [u8], is_upper: bool) -> Result<Self, Reply> {
        let (text, is_after) = match arg {
            [b'(', text @ ..] => (text, !is_upper),
            text => (text, is_upper),
        };
        let score =
            double::parse_lenient(text).ok_or(Reply::error("ERR min or max is not a float"))?;
        Ok(Self::Score { score, is_after })
    }

    fn parse_member(arg: &'a [u8], is_upper: bool) -> Result<Self, Reply> {
        let (member, is_after) = match arg {
            b"-" => return Ok(Self::BeforeAll),
            b"+" => return Ok(Self::AfterAll),
            [b'(', member @ ..] => (member, !is_upper),
            [b'[', member @ ..] => (member, is_upper),
            _ => return Err(Reply::error("ERR min or max not valid string range item")),
        };
        Ok(Self::Member { member, is_after })
    }

    /// The number of elements before the boundary.
    fn rank(self, set: &SortedSet, chunks: &dyn Chunks) -> Result<u64, Abort> {
        match self {
            Self::BeforeAll
            | Self::Score {
                score: f64::NEG_INFINITY,
                is_after: false,
            } => Ok(0),
            Self::AfterAll
            | Self::Score {
                score: f64::INFINITY,
                is_after: true,
            } => Ok(set.len()),
            Self::Score { score, is_after } => set.count_below_score(chunks, score, is_after),
            Self::Member { member, is_after } => set.count_below_member(chunks, member, is_after),
        }
    }
}
