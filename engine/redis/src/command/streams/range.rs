//! XLEN, XRANGE and XREVRANGE.

use std::ops::{Range, RangeInclusive};

use bytes::Bytes;

use super::{entry_reply, first_ranks, ids};
use crate::collection::stream::Id;
use crate::collection::{Chunks, Collection, End, Stream};
use crate::command::parse::args::{Args, is_keyword};
use crate::command::parse::elements;
use crate::command::reply::long::{self, Shape};
use crate::command::{Reply, State, Stop};

pub(crate) fn xlen(key: Bytes, state: &mut State<'_>) -> Result<Reply, Stop> {
    Ok(elements::count(state.open::<Stream>(&key)?.len()))
}

pub(crate) struct Query<'a> {
    key: &'a Bytes,
    ids: RangeInclusive<Id>,
    from: End,
    count: u64,
}

/// Parses XRANGE or XREVRANGE.
pub(crate) fn parse_xrange<'a>(args: &mut Args<'a>) -> Result<Query<'a>, Reply> {
    let (key, start, stop) = (args.take_ref(), args.take_ref(), args.take_ref());
    let (ids, from) = match args.command() {
        "xrange" => (ids::parse_interval(start, stop)?, End::Front),
        _ => (ids::parse_interval(stop, start)?, End::Back),
    };
    let mut count = u64::MAX;
    while let Some(arg) = args.next_ref() {
        if !is_keyword(arg, "count") {
            return Err(Reply::SYNTAX);
        }
        count = u64::try_from(args.option_integer()?).unwrap_or(0);
    }
    Ok(Query {
        key,
        ids,
        from,
        count,
    })
}

pub(crate) fn xrange(query: Query<'_>, state: &mut State<'_>) -> Result<Reply, Stop> {
    let stream = state.open::<Stream>(query.key)?;
    if stream.exists() && query.count == 0 {
        return Ok(Reply::NullArray);
    }
    let (stream, from) = (stream.into_inner(), query.from);
    let ranks = stream.ranks(state, query.ids)?;
    let len = query.count.min(ranks.end - ranks.start);
    let ranks = match from {
        End::Front => first_ranks(ranks, len),
        End::Back => ranks.end - len..ranks.end,
    };
    entries_reply(stream, ranks, from, state)
}

/// Replies with the entries at the given ranks, starting at the end `from`.
pub(super) fn entries_reply(
    stream: Stream,
    mut remaining: Range<u64>,
    from: End,
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let len = remaining.end - remaining.start;
    long::reply(state, Shape::Array, len, move |chunks: &dyn Chunks| {
        let page = stream.page(chunks, &mut remaining, from)?;
        Ok(page.into_iter().map(entry_reply).collect())
    })
}
