//! An operand of ZUNION, ZINTER and ZDIFF: a sorted set, or a set whose members all have the score 1.

use bytes::Bytes;

use super::Element;
use crate::collection::{Chunks, Collection, End, Pager, Set, SortedSet, Type};
use crate::command::{State, Stop};
use trilith_store::abort::Abort;

const SET_SCORE: f64 = 1.0;

/// The read position in an input.
#[derive(Clone, Copy, Default)]
pub(super) struct Position {
    rank: u64,
    pager: Pager,
}

pub(super) enum Input {
    Sorted(SortedSet),
    Plain(Set),
}

impl Input {
    pub(super) fn open(key: &Bytes, state: &mut State<'_>) -> Result<Self, Stop> {
        Ok(match state.meta(key)?.map(|meta| meta.kind) {
            Some(Type::Set) => Self::Plain(state.open::<Set>(key)?.into_inner()),
            _ => Self::Sorted(state.open::<SortedSet>(key)?.into_inner()),
        })
    }

    pub(super) fn len(&self) -> u64 {
        match self {
            Self::Sorted(set) => set.len(),
            Self::Plain(set) => set.len(),
        }
    }

    pub(super) fn bytes(&self) -> u64 {
        match self {
            Self::Sorted(set) => set.bytes(),
            Self::Plain(set) => set.bytes(),
        }
    }

    /// Returns the page at `position`, which is empty at the end, and the next position.
    pub(super) fn page(
        &self,
        chunks: &dyn Chunks,
        mut position: Position,
    ) -> Result<(Vec<Element>, Position), Abort> {
        let page = match self {
            Self::Sorted(set) => set.page(chunks, &mut (position.rank..set.len()), End::Front)?,
            Self::Plain(set) => with_set_score(set.page(chunks, &mut position.pager)?),
        };
        position.rank += page.len() as u64;
        Ok((page, position))
    }

    pub(super) fn all(&self, chunks: &dyn Chunks) -> Result<Vec<Element>, Abort> {
        match self {
            Self::Sorted(set) => set.range(chunks, 0..set.len()),
            Self::Plain(set) => set.all(chunks).map(with_set_score),
        }
    }

    /// The next cursor, which is 0 at the end, and about `count` elements.
    pub(super) fn scan(
        &self,
        chunks: &dyn Chunks,
        cursor: u64,
        count: usize,
    ) -> Result<(u64, Vec<Element>), Abort> {
        match self {
            Self::Sorted(set) => set.scan(chunks, cursor, count),
            Self::Plain(set) => set
                .scan(chunks, cursor, count)
                .map(|(cursor, members)| (cursor, with_set_score(members))),
        }
    }

    /// Looks up each element's member in this input. `join` receives both scores, and drops the element by returning
    /// `None`.
    pub(super) fn join(
        &self,
        chunks: &dyn Chunks,
        elements: Vec<Element>,
        join: impl Fn(f64, Option<f64>) -> Option<f64>,
    ) -> Result<Vec<Element>, Abort> {
        let members = elements.iter().map(|(member, _)| member);
        match self {
            Self::Sorted(set) => set.prefetch(chunks, members)?,
            Self::Plain(set) => set.prefetch(chunks, members)?,
        }
        let mut kept = Vec::new();
        for (member, score) in elements {
            let found = match self {
                Self::Sorted(set) => set.score(chunks, &member)?,
                Self::Plain(set) => set.contains(chunks, &member)?.then_some(SET_SCORE),
            };
            kept.extend(join(score, found).map(|score| (member, score)));
        }
        Ok(kept)
    }
}

fn with_set_score(members: Vec<Bytes>) -> Vec<Element> {
    let with_score = |member| (member, SET_SCORE);
    members.into_iter().map(with_score).collect()
}
