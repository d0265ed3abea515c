//! A part of a sorted set, given by ranks, scores or members. Each comes down to a range of ranks in O(log n).

use std::ops::Range;

use crate::collection::{Collection, End, Nodes, SortedSet};
use crate::command::elements::index_range;
use crate::command::{Reply, parse_integer};
use crate::double;
use trilith_store::abort::Abort;

/// What the bounds of an interval are.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum By {
    Rank,
    Score,
    Member,
}

#[derive(Clone, Copy)]
pub enum Interval<'a> {
    /// Indexes in ascending order, both included; negative ones count from the end.
    Indexes(i64, i64),
    /// The elements between two cuts, the lower one first.
    Between(Cut<'a>, Cut<'a>),
}

/// A position between elements.
#[derive(Clone, Copy)]
pub enum Cut<'a> {
    BeforeAll,
    AfterAll,
    Score { score: f64, is_after: bool },
    Member { member: &'a [u8], is_after: bool },
}

impl<'a> Interval<'a> {
    /// Reads two bounds as they are seen `from` one end.
    pub fn read(by: By, from: End, start: &'a [u8], stop: &'a [u8]) -> Result<Self, Reply> {
        let (low, high) = match from {
            End::Front => (start, stop),
            End::Back => (stop, start),
        };
        let index = |word| {
            let index = parse_integer(word).ok_or(Reply::NOT_AN_INTEGER);
            index.map(|index| if from == End::Back { -1 - index } else { index })
        };
        Ok(match by {
            By::Rank => Self::Indexes(index(low)?, index(high)?),
            By::Score => Self::Between(Cut::read_score(low, false)?, Cut::read_score(high, true)?),
            By::Member => {
                Self::Between(Cut::read_member(low, false)?, Cut::read_member(high, true)?)
            }
        })
    }

    /// The ranks of its elements. The range never ends before it starts.
    pub fn ranks(self, set: &SortedSet, nodes: &dyn Nodes) -> Result<Range<u64>, Abort> {
        match self {
            Self::Indexes(start, stop) => Ok(index_range(start, stop, set.len())),
            Self::Between(low, high) => {
                let start = low.rank(set, nodes)?;
                Ok(start..high.rank(set, nodes)?.max(start))
            }
        }
    }
}

impl<'a> Cut<'a> {
    fn read_score(word: &[u8], is_upper: bool) -> Result<Self, Reply> {
        let (text, is_after) = match word {
            [b'(', text @ ..] => (text, !is_upper),
            text => (text, is_upper),
        };
        let score =
            double::parse_lenient(text).ok_or(Reply::error("ERR min or max is not a float"))?;
        Ok(Self::Score { score, is_after })
    }

    fn read_member(word: &'a [u8], is_upper: bool) -> Result<Self, Reply> {
        let (member, is_after) = match word {
            b"-" => return Ok(Self::BeforeAll),
            b"+" => return Ok(Self::AfterAll),
            [b'(', member @ ..] => (member, !is_upper),
            [b'[', member @ ..] => (member, is_upper),
            _ => return Err(Reply::error("ERR min or max not valid string range item")),
        };
        Ok(Self::Member { member, is_after })
    }

    /// The number of elements before it.
    fn rank(self, set: &SortedSet, nodes: &dyn Nodes) -> Result<u64, Abort> {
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
            Self::Score { score, is_after } => set.count_below_score(nodes, score, is_after),
            Self::Member { member, is_after } => set.count_below_member(nodes, member, is_after),
        }
    }
}
