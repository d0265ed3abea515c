//! The commands on sorted sets.

pub(super) mod add;
pub(super) mod algebra;
mod input;
mod interval;
pub(super) mod members;
pub(super) mod pop;
pub(super) mod range;
#[cfg(test)]
mod tests;

use bytes::Bytes;

use super::parse::elements::count;
use super::strings::floats::NOT_A_FLOAT;
use super::{Reply, State, Stop};
use crate::collection::{Collection, SortedSet};
use crate::double;

/// A member with its score.
type Element = (Bytes, f64);

pub(super) fn parse_score(arg: &[u8]) -> Result<f64, Reply> {
    double::parse(arg).ok_or(NOT_A_FLOAT)
}

fn score_reply(score: f64) -> Reply {
    Reply::Double(double::text(score))
}

fn pair((member, score): Element) -> [Reply; 2] {
    [Reply::Bulk(member), score_reply(score)]
}

/// Returns the members, each followed by its score if `with_scores`.
fn flatten(elements: Vec<Element>, with_scores: bool) -> Vec<Reply> {
    let elements = elements.into_iter();
    match with_scores {
        true => {
            let mut items = Vec::with_capacity(2 * elements.len());
            elements.for_each(|element| items.extend(pair(element)));
            items
        }
        false => elements.map(|(member, _)| Reply::Bulk(member)).collect(),
    }
}

fn elements_reply(elements: Vec<Element>, with_scores: bool) -> Reply {
    if !with_scores {
        return Reply::Array(flatten(elements, false));
    }
    let pairs = elements.into_iter().map(|element| pair(element).into());
    Reply::Pairs(pairs.collect())
}

/// Replaces any value at `key` with a sorted set, and replies with its size.
pub(super) fn store(
    key: &Bytes,
    elements: Vec<Element>,
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let mut set = state.create::<SortedSet>(key);
    for (member, score) in elements {
        set.insert(state, &member, score)?;
    }
    let len = set.len();
    state.save(set)?;
    Ok(count(len))
}
