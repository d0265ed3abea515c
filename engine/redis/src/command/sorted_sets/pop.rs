//! Commands that pop the lowest or highest members. The blocking forms make one attempt here; the driver implements the
//! blocking.

use bytes::Bytes;

use super::{Element, flatten, pair};
use crate::collection::{Collection, End, SortedSet, split_off};
use crate::command::blocking::parse_timeout;
use crate::command::parse::args::Args;
use crate::command::parse::elements::{MultiPop, NOT_POSITIVE};
use crate::command::reply::long::{self, Shape};
use crate::command::state::OpenCollection;
use crate::command::{Reply, State, Stop};

/// The end to pop from, according to the command's name.
fn end_from_name(args: &Args<'_>) -> End {
    match args.command().ends_with("min") {
        true => End::Front,
        false => End::Back,
    }
}

pub fn parse_zpop<'a>(args: &mut Args<'a>) -> Result<(&'a Bytes, End, Option<u64>), Reply> {
    let key = args.take_ref();
    let count = match args.len() {
        0 => None,
        1 => Some(args.integer_at_least(0, NOT_POSITIVE)?),
        _ => return Err(Reply::SYNTAX),
    };
    Ok((key, end_from_name(args), count))
}

pub fn parse_bzpop<'a>(args: &mut Args<'a>) -> Result<MultiPop<'a>, Reply> {
    let (timeout, keys) = args.rest_ref().split_last().ok_or(Reply::SYNTAX)?;
    parse_timeout(timeout)?;
    Ok(MultiPop {
        keys,
        end: end_from_name(args),
        count: 1,
    })
}

pub fn parse_zmpop<'a>(args: &mut Args<'a>) -> Result<MultiPop<'a>, Reply> {
    MultiPop::parse(args, ["min", "max"])
}

pub fn parse_bzmpop<'a>(args: &mut Args<'a>) -> Result<MultiPop<'a>, Reply> {
    // Redis reports an invalid timeout last.
    let (timeout, request) = (args.take_ref(), parse_zmpop(args)?);
    parse_timeout(timeout)?;
    Ok(request)
}

pub fn zpop(
    (key, end, count): (&Bytes, End, Option<u64>),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let shape = count.map_or(Shape::Array, |_| Shape::Pairs);
    let set = state.open(key)?;
    pop(set, end, count.unwrap_or(1), (shape, flat_pairs), state)
}

pub fn bzpop(request: MultiPop<'_>, state: &mut State<'_>) -> Result<Reply, Stop> {
    Ok(match pop_first(&request, flat_pairs, state)? {
        Some([key, Reply::Array(pair)]) => Reply::Array([key].into_iter().chain(pair).collect()),
        _ => Reply::NullArray,
    })
}

pub fn zmpop(request: MultiPop<'_>, state: &mut State<'_>) -> Result<Reply, Stop> {
    let popped = pop_first(&request, nested_pairs, state)?;
    Ok(popped.map_or(Reply::NullArray, |items| Reply::Array(items.into())))
}

/// Converts members to the items of a reply.
type ToReplies = fn(Vec<Element>) -> Vec<Reply>;

fn flat_pairs(elements: Vec<Element>) -> Vec<Reply> {
    flatten(elements, true)
}

fn nested_pairs(elements: Vec<Element>) -> Vec<Reply> {
    let pairs = elements.into_iter().map(pair);
    pairs.map(|pair| Reply::Array(pair.into())).collect()
}

/// Pops from the first key that exists. Returns that key and the array of popped elements.
fn pop_first(
    request: &MultiPop<'_>,
    to_replies: ToReplies,
    state: &mut State<'_>,
) -> Result<Option<[Reply; 2]>, Stop> {
    let MultiPop { keys, end, count } = *request;
    for key in keys {
        let set = state.open::<SortedSet>(key)?;
        if set.exists() {
            let popped = pop(set, end, count, (Shape::Array, to_replies), state)?;
            return Ok(Some([Reply::Bulk(key.clone()), popped]));
        }
    }
    Ok(None)
}

fn pop(
    mut set: OpenCollection<'_, SortedSet>,
    end: End,
    count: u64,
    (shape, to_replies): (Shape, ToReplies),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let reply = if count > 1 && state.should_build(set.bytes()) {
        let (before, (mut taken, _)) = (set.clone(), split_off(0..set.len(), end, count));
        let len = set.remove_range(state, taken.clone())?;
        long::reply(state, shape, len, move |chunks| {
            before.page(chunks, &mut taken, end).map(to_replies)
        })?
    } else {
        shape.into_reply(to_replies(set.pop(state, end, count)?))
    };
    let event = match end {
        End::Front => "zpopmin",
        End::Back => "zpopmax",
    };
    state.save_as(set, &[('z', event)])?;
    Ok(reply)
}
