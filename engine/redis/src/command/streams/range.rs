//! XLEN, XRANGE and XREVRANGE.

use std::ops::RangeInclusive;

use bytes::Bytes;

use super::super::args::{Args, is};
use super::super::long::{self, Shape};
use super::super::state::Stop;
use super::super::{Reply, State, elements};
use super::{entry_reply, first, ids};
use crate::collection::stream::Id;
use crate::collection::{Collection, End, Nodes, Stream};

pub(in crate::command) fn xlen(key: Bytes, state: &mut State<'_>) -> Result<Reply, Stop> {
    Ok(elements::count(state.open::<Stream>(&key)?.len()))
}

pub(in crate::command) struct Query<'a> {
    key: &'a Bytes,
    ids: RangeInclusive<Id>,
    from: End,
    count: u64,
}

/// Reads XRANGE or XREVRANGE.
pub(in crate::command) fn read_xrange<'a>(args: &mut Args<'a>) -> Result<Query<'a>, Reply> {
    let (key, near, far) = (args.word(), args.word(), args.word());
    let (ids, from) = match args.command() {
        "xrange" => (ids::interval(near, far)?, End::Front),
        _ => (ids::interval(far, near)?, End::Back),
    };
    let mut count = u64::MAX;
    while let Some(word) = args.next_word() {
        if !is(word, "count") {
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

pub(in crate::command) fn xrange(query: Query<'_>, state: &mut State<'_>) -> Result<Reply, Stop> {
    let stream = state.open::<Stream>(query.key)?;
    if stream.exists() && query.count == 0 {
        return Ok(Reply::NullArray);
    }
    let (stream, from) = (stream.into_inner(), query.from);
    let ranks = stream.ranks(state, query.ids)?;
    let len = query.count.min(ranks.end - ranks.start);
    let ranks = match from {
        End::Front => first(ranks, len),
        End::Back => ranks.end - len..ranks.end,
    };
    entries_reply(stream, ranks, from, state)
}

/// The reply with the entries at some ranks, in order from one end.
pub(super) fn entries_reply(
    stream: Stream,
    mut left: std::ops::Range<u64>,
    from: End,
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    long::reply(
        state,
        Shape::Array,
        left.end - left.start,
        move |nodes: &dyn Nodes| {
            let page = stream.page(nodes, &mut left, from)?;
            Ok(page.into_iter().map(entry_reply).collect())
        },
    )
}
