//! Commands that take the lowest or the highest members. The blocking forms try once here; the driver does the waiting.

use bytes::Bytes;

use super::{Element, elements_reply, flat, pair};
use crate::collection::{End, SortedSet};
use crate::command::args::Args;
use crate::command::elements::{MultiPop, NOT_POSITIVE};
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
    let popped = pop(key, end, count.unwrap_or(1), state)?;
    Ok(match count {
        Some(_) => elements_reply(popped, true),
        None => Reply::Array(flat(popped, true)),
    })
}

pub fn bzpop(wanted: MultiPop<'_>, state: &mut State<'_>) -> Result<Reply, Stop> {
    pop_first(&wanted, state, |popped| flat(popped, true))
}

pub fn zmpop(wanted: MultiPop<'_>, state: &mut State<'_>) -> Result<Reply, Stop> {
    pop_first(&wanted, state, |popped| {
        let pairs = popped
            .into_iter()
            .map(|element| Reply::Array(pair(element).into()));
        vec![Reply::Array(pairs.collect())]
    })
}

/// Pops from the first key that exists, and answers that key followed by `items`.
fn pop_first(
    wanted: &MultiPop<'_>,
    state: &mut State<'_>,
    items: fn(Vec<Element>) -> Vec<Reply>,
) -> Result<Reply, Stop> {
    for key in wanted.keys {
        let popped = pop(key, wanted.end, wanted.count, state)?;
        if !popped.is_empty() {
            let key = std::iter::once(Reply::Bulk(key.clone()));
            return Ok(Reply::Array(key.chain(items(popped)).collect()));
        }
    }
    Ok(Reply::NullArray)
}

fn pop(key: &Bytes, end: End, count: u64, state: &mut State<'_>) -> Result<Vec<Element>, Stop> {
    let mut set = state.open::<SortedSet>(key)?;
    let popped = set.pop(state, end, count)?;
    let event = match end {
        End::Front => "zpopmin",
        End::Back => "zpopmax",
    };
    state.save_as(set, &[('z', event)])?;
    Ok(popped)
}
