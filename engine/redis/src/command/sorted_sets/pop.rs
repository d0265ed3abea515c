//! Commands that take the lowest or the highest members. The blocking forms try once here; the driver does the waiting.

use bytes::Bytes;

use super::{Element, flat, pair};
use crate::collection::{Collection, End, SortedSet, split_off};
use crate::command::args::Args;
use crate::command::elements::{MultiPop, NOT_POSITIVE};
use crate::command::long::{self, Shape};
use crate::command::state::Open;
use crate::command::waits::read_timeout;
use crate::command::{Reply, State, Stop};

/// The end that a command's name gives.
fn named_end(args: &Args<'_>) -> End {
    match args.command().ends_with("min") {
        true => End::Front,
        false => End::Back,
    }
}

pub fn read_zpop<'a>(args: &mut Args<'a>) -> Result<(&'a Bytes, End, Option<u64>), Reply> {
    let key = args.word();
    let count = match args.len() {
        0 => None,
        1 => Some(args.at_least(0, NOT_POSITIVE)?),
        _ => return Err(Reply::SYNTAX),
    };
    Ok((key, named_end(args), count))
}

pub fn read_bzpop<'a>(args: &mut Args<'a>) -> Result<MultiPop<'a>, Reply> {
    let (timeout, keys) = args.words().split_last().ok_or(Reply::SYNTAX)?;
    read_timeout(timeout)?;
    Ok(MultiPop {
        keys,
        end: named_end(args),
        count: 1,
    })
}

pub fn read_zmpop<'a>(args: &mut Args<'a>) -> Result<MultiPop<'a>, Reply> {
    MultiPop::read(args, ["min", "max"])
}

pub fn read_bzmpop<'a>(args: &mut Args<'a>) -> Result<MultiPop<'a>, Reply> {
    // Redis reports a wrong timeout last.
    let (timeout, wanted) = (args.word(), read_zmpop(args)?);
    read_timeout(timeout)?;
    Ok(wanted)
}

pub fn zpop(
    (key, end, count): (&Bytes, End, Option<u64>),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let shape = if count.is_some() {
        Shape::Pairs
    } else {
        Shape::Array
    };
    pop(
        state.open(key)?,
        end,
        count.unwrap_or(1),
        (shape, |popped| flat(popped, true)),
        state,
    )
}

pub fn bzpop(wanted: MultiPop<'_>, state: &mut State<'_>) -> Result<Reply, Stop> {
    Ok(
        match pop_first(&wanted, |popped| flat(popped, true), state)? {
            Some([key, Reply::Array(pair)]) => {
                Reply::Array([key].into_iter().chain(pair).collect())
            }
            _ => Reply::NullArray,
        },
    )
}

pub fn zmpop(wanted: MultiPop<'_>, state: &mut State<'_>) -> Result<Reply, Stop> {
    let pairs: Items = |popped| {
        popped
            .into_iter()
            .map(|element| Reply::Array(pair(element).into()))
            .collect()
    };
    Ok(
        pop_first(&wanted, pairs, state)?
            .map_or(Reply::NullArray, |both| Reply::Array(both.into())),
    )
}

/// Converts members to the items of a reply.
type Items = fn(Vec<Element>) -> Vec<Reply>;

/// Pops from the first key that exists. Returns that key and an array.
fn pop_first(
    wanted: &MultiPop<'_>,
    items: Items,
    state: &mut State<'_>,
) -> Result<Option<[Reply; 2]>, Stop> {
    for key in wanted.keys {
        let set = state.open::<SortedSet>(key)?;
        if set.exists() {
            return Ok(Some([
                Reply::Bulk(key.clone()),
                pop(set, wanted.end, wanted.count, (Shape::Array, items), state)?,
            ]));
        }
    }
    Ok(None)
}

fn pop(
    mut set: Open<'_, SortedSet>,
    end: End,
    count: u64,
    (shape, items): (Shape, Items),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let reply = if count > 1 && state.builds_at(set.bytes()) {
        let (before, (mut taken, _)) = (set.clone(), split_off(0..set.len(), end, count));
        let len = set.remove_range(state, taken.clone())?;
        long::reply(state, shape, len, move |nodes| {
            before.page(nodes, &mut taken, end).map(items)
        })?
    } else {
        shape.of(items(set.pop(state, end, count)?))
    };
    let event = match end {
        End::Front => "zpopmin",
        End::Back => "zpopmax",
    };
    state.save_as(set, &[('z', event)])?;
    Ok(reply)
}
