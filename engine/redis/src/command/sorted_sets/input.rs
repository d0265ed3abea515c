//! An operand of ZUNION, ZINTER and ZDIFF: a sorted set, or a set whose members all have the score 1.

use bytes::Bytes;

use super::Element;
use crate::collection::{Collection, End, Nodes, Set, SortedSet, Type};
use crate::command::{State, Stop};
use trilith_store::abort::Abort;

const SET_SCORE: f64 = 1.0;

/// How far an input has been read.
#[derive(Clone, Copy, Default)]
pub(super) struct Position {
    rank: u64,
    pager: crate::collection::Pager,
}

pub(super) enum Input {
    Sorted(SortedSet),
    Plain(Set),
}

impl Input {
    pub(super) fn open(key: &Bytes, state: &mut State<'_>) -> Result<Self, Stop> {
        Ok(match state.meta(key)?.map(|meta| meta.of) {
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

    /// The page at a position, which is empty at the end, and the position after it.
    pub(super) fn page(
        &self,
        nodes: &dyn Nodes,
        mut at: Position,
    ) -> Result<(Vec<Element>, Position), Abort> {
        let page = match self {
            Self::Sorted(set) => set.page(nodes, &mut (at.rank..set.len()), End::Front)?,
            Self::Plain(set) => scored(set.page(nodes, &mut at.pager)?),
        };
        at.rank += page.len() as u64;
        Ok((page, at))
    }

    pub(super) fn all(&self, nodes: &dyn Nodes) -> Result<Vec<Element>, Abort> {
        match self {
            Self::Sorted(set) => set.range(nodes, 0..set.len()),
            Self::Plain(set) => set.all(nodes).map(scored),
        }
    }

    /// The next cursor, which is 0 at the end, and about `count` elements.
    pub(super) fn scan(
        &self,
        nodes: &dyn Nodes,
        cursor: u64,
        count: usize,
    ) -> Result<(u64, Vec<Element>), Abort> {
        match self {
            Self::Sorted(set) => set.scan(nodes, cursor, count),
            Self::Plain(set) => set
                .scan(nodes, cursor, count)
                .map(|(cursor, members)| (cursor, scored(members))),
        }
    }

    /// Looks up each element's member here. `join` is given both scores, and drops the element by returning `None`.
    pub(super) fn join(
        &self,
        nodes: &dyn Nodes,
        elements: Vec<Element>,
        join: impl Fn(f64, Option<f64>) -> Option<f64>,
    ) -> Result<Vec<Element>, Abort> {
        let members = elements.iter().map(|(member, _)| member);
        match self {
            Self::Sorted(set) => set.prefetch(nodes, members)?,
            Self::Plain(set) => set.prefetch(nodes, members)?,
        }
        let mut kept = Vec::new();
        for (member, score) in elements {
            let found = match self {
                Self::Sorted(set) => set.score(nodes, &member)?,
                Self::Plain(set) => set.contains(nodes, &member)?.then_some(SET_SCORE),
            };
            kept.extend(join(score, found).map(|score| (member, score)));
        }
        Ok(kept)
    }
}

fn scored(members: Vec<Bytes>) -> Vec<Element> {
    members
        .into_iter()
        .map(|member| (member, SET_SCORE))
        .collect()
}
