//! Pushes, pops and moves at the ends of lists. A blocking command makes one attempt here; the driver does the waiting.

use bytes::Bytes;

use crate::collection::{Collection, End, List, split_off};
use crate::command::blocking::parse_timeout;
use crate::command::parse::args::Args;
use crate::command::parse::elements::{MultiPop, NOT_POSITIVE, bulks, count, parse_end};
use crate::command::reply::long::{self, Shape};
use crate::command::state::OpenCollection;
use crate::command::{EventKind, Reply, State, Stop};

const ENDS: [&str; 2] = ["left", "right"];

fn push_event(end: End) -> EventKind {
    ('l', if end == End::Front { "lpush" } else { "rpush" })
}

fn pop_event(end: End) -> EventKind {
    ('l', if end == End::Front { "lpop" } else { "rpop" })
}

pub(crate) fn lpush(
    (key, elements): (&Bytes, &[Bytes]),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    push(state.open(key)?, End::Front, elements, state)
}

pub(crate) fn lpushx(
    (key, elements): (&Bytes, &[Bytes]),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    match state.open::<List>(key)? {
        list if list.exists() => push(list, End::Front, elements, state),
        _ => Ok(Reply::Int(0)),
    }
}

pub(crate) fn rpush(
    (key, elements): (&Bytes, &[Bytes]),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    push(state.open(key)?, End::Back, elements, state)
}

pub(crate) fn rpushx(
    (key, elements): (&Bytes, &[Bytes]),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    match state.open::<List>(key)? {
        list if list.exists() => push(list, End::Back, elements, state),
        _ => Ok(Reply::Int(0)),
    }
}

fn push(
    mut list: OpenCollection<'_, List>,
    end: End,
    elements: &[Bytes],
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    for element in elements {
        list.push(state, end, element)?;
    }
    let len = list.len();
    state.save(list)?;
    Ok(count(len))
}

/// Pops up to `count` elements, or returns `None` if the key does not exist.
fn pop_many(
    key: &Bytes,
    end: End,
    count: u64,
    state: &mut State<'_>,
) -> Result<Option<Reply>, Stop> {
    let mut list = state.open::<List>(key)?;
    if !list.exists() {
        return Ok(None);
    }
    let reply = if count > 1 && state.should_build(list.bytes()) {
        let (original, (mut taken, kept)) = (list.clone(), split_off(0..list.len(), end, count));
        list.trim(state, kept)?;
        let len = taken.end - taken.start;
        long::reply(state, Shape::Array, len, move |chunks| {
            original.page(chunks, &mut taken, end).map(bulks)
        })?
    } else {
        Reply::Array(bulks(list.pop(state, end, count)?))
    };
    state.save_as(list, &[pop_event(end)])?;
    Ok(Some(reply))
}

pub(crate) fn parse_pop<'a>(args: &mut Args<'a>) -> Result<(&'a Bytes, Option<u64>), Reply> {
    match (args.take_ref(), args.len()) {
        (key, 0) => Ok((key, None)),
        (key, 1) => Ok((key, Some(args.integer_at_least(0, NOT_POSITIVE)?))),
        _ => Err(Reply::wrong_arity(args.command())),
    }
}

pub(crate) fn lpop(
    (key, count): (&Bytes, Option<u64>),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    pop(key, End::Front, count, state)
}

pub(crate) fn rpop(
    (key, count): (&Bytes, Option<u64>),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    pop(key, End::Back, count, state)
}

fn pop(key: &Bytes, end: End, count: Option<u64>, state: &mut State<'_>) -> Result<Reply, Stop> {
    if let Some(count) = count {
        return Ok(pop_many(key, end, count, state)?.unwrap_or(Reply::NullArray));
    }
    let mut list = state.open::<List>(key)?;
    let element = list.pop_one(state, end)?;
    state.save_as(list, &[pop_event(end)])?;
    Ok(element.map_or(Reply::Null, Reply::Bulk))
}

/// Parses the keys of BLPOP or BRPOP, and validates the timeout.
pub(crate) fn parse_bpop<'a>(args: &mut Args<'a>) -> Result<&'a [Bytes], Reply> {
    let (timeout, keys) = args.rest_ref().split_last().ok_or(Reply::SYNTAX)?;
    parse_timeout(timeout)?;
    Ok(keys)
}

pub(crate) fn blpop(keys: &[Bytes], state: &mut State<'_>) -> Result<Reply, Stop> {
    pop_any(keys, End::Front, state)
}

pub(crate) fn brpop(keys: &[Bytes], state: &mut State<'_>) -> Result<Reply, Stop> {
    pop_any(keys, End::Back, state)
}

fn pop_any(keys: &[Bytes], end: End, state: &mut State<'_>) -> Result<Reply, Stop> {
    for key in keys {
        if let Some(Reply::Array(mut items)) = pop_many(key, end, 1, state)? {
            items.insert(0, Reply::Bulk(key.clone()));
            return Ok(Reply::Array(items));
        }
    }
    Ok(Reply::NullArray)
}

pub(crate) fn parse_lmpop<'a>(args: &mut Args<'a>) -> Result<MultiPop<'a>, Reply> {
    MultiPop::parse(args, ENDS)
}

pub(crate) fn parse_blmpop<'a>(args: &mut Args<'a>) -> Result<MultiPop<'a>, Reply> {
    // The timeout comes first, but Redis checks it last.
    let (timeout, pop) = (args.take_ref(), parse_lmpop(args)?);
    parse_timeout(timeout)?;
    Ok(pop)
}

pub(crate) fn lmpop(pop: MultiPop<'_>, state: &mut State<'_>) -> Result<Reply, Stop> {
    for key in pop.keys {
        if let Some(elements) = pop_many(key, pop.end, pop.count, state)? {
            return Ok(Reply::Array(vec![Reply::Bulk(key.clone()), elements]));
        }
    }
    Ok(Reply::NullArray)
}

/// The arguments of LMOVE and RPOPLPUSH, and of their blocking forms.
pub(crate) struct MoveArgs<'a> {
    source: &'a Bytes,
    destination: &'a Bytes,
    from: End,
    to: End,
}

pub(crate) fn parse_lmove<'a>(args: &mut Args<'a>) -> Result<MoveArgs<'a>, Reply> {
    let move_args = MoveArgs {
        source: args.take_ref(),
        destination: args.take_ref(),
        from: parse_end(args, ENDS)?,
        to: parse_end(args, ENDS)?,
    };
    check_timeout(args)?;
    Ok(move_args)
}

pub(crate) fn parse_rpoplpush<'a>(args: &mut Args<'a>) -> Result<MoveArgs<'a>, Reply> {
    let move_args = MoveArgs {
        source: args.take_ref(),
        destination: args.take_ref(),
        from: End::Back,
        to: End::Front,
    };
    check_timeout(args)?;
    Ok(move_args)
}

/// Validates the timeout of a blocking form. The non-blocking forms have no argument left, due to their arity.
fn check_timeout(args: &mut Args<'_>) -> Result<(), Reply> {
    args.next_ref()
        .map_or(Ok(()), |arg| parse_timeout(arg).map(drop))
}

pub(crate) fn lmove(args: MoveArgs<'_>, state: &mut State<'_>) -> Result<Reply, Stop> {
    let MoveArgs { from, to, .. } = args;
    let mut source = state.open::<List>(args.source)?;
    let at = match from {
        End::Front => 0,
        End::Back => source.len().saturating_sub(1),
    };
    let Some(element) = source.get(state, at)? else {
        return Ok(Reply::Null);
    };
    if args.source == args.destination {
        // Pushing first keeps the list from being empty in between, which would lose its deadline in the AOF.
        source.push(state, to, &element)?;
        source.pop(state, from, 1)?;
        state.save_as(source, &[push_event(to), pop_event(from)])?;
    } else {
        let mut destination = state.open::<List>(args.destination)?;
        destination.push(state, to, &element)?;
        source.pop(state, from, 1)?;
        state.save_as(destination, &[push_event(to)])?;
        state.save_as(source, &[pop_event(from)])?;
    }
    Ok(Reply::Bulk(element))
}
