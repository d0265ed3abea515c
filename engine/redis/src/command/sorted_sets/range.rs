//! Commands that read, count, store or remove an interval, such as ZRANGE and its older forms, ZCOUNT and ZREMRANGEBYRANK.

use std::ops::Range;

use bytes::Bytes;

use super::interval::{BoundKind, Interval};
use super::{flatten, store};
use crate::archive::rdb::Piece;
use crate::collection::{Chunks, End, Page, SortedSet, Type};
use crate::command::parse::args::{Args, is_keyword};
use crate::command::parse::elements::count;
use crate::command::reply::long::{self, Shape};
use crate::command::state::LargeResult;
use crate::command::{Reply, State, Stop};
use trilith_store::abort::Abort;

/// The LIMIT count that means no limit.
const UNLIMITED: i64 = -1;

/// The arguments of ZRANGE, in any of its forms.
pub struct RangeArgs<'a> {
    key: &'a Bytes,
    interval: Interval<'a>,
    from: End,
    offset: u64,
    count: u64,
    with_scores: bool,
}

/// The kind of bounds and the direction, if the command's name implies them.
fn form_from_name(command: &str) -> Option<(BoundKind, End)> {
    Some(match command {
        "zrangebyscore" | "zcount" | "zremrangebyscore" => (BoundKind::Score, End::Front),
        "zrangebylex" | "zlexcount" | "zremrangebylex" => (BoundKind::Member, End::Front),
        "zrevrange" => (BoundKind::Rank, End::Back),
        "zrevrangebyscore" => (BoundKind::Score, End::Back),
        "zrevrangebylex" => (BoundKind::Member, End::Back),
        _ => return None,
    })
}

/// Parses a key, two bounds, and options if the command's arity allows any.
pub fn parse<'a>(args: &mut Args<'a>) -> Result<RangeArgs<'a>, Reply> {
    let (key, start, stop) = (args.take_ref(), args.take_ref(), args.take_ref());
    let (mut by, mut from) = form_from_name(args.command()).unzip();
    let (mut offset, mut count, mut with_scores) = (0, UNLIMITED, false);
    while let Some(arg) = args.next_ref() {
        match arg {
            _ if is_keyword(arg, "withscores") && args.command() != "zrangestore" => {
                with_scores = true
            }
            _ if is_keyword(arg, "limit") && args.len() >= 2 => {
                (offset, count) = (args.integer()?, args.integer()?)
            }
            _ if is_keyword(arg, "rev") && from.is_none() => from = Some(End::Back),
            _ if is_keyword(arg, "byscore") && by.is_none() => by = Some(BoundKind::Score),
            _ if is_keyword(arg, "bylex") && by.is_none() => by = Some(BoundKind::Member),
            _ => return Err(Reply::SYNTAX),
        }
    }
    let (by, from) = (by.unwrap_or(BoundKind::Rank), from.unwrap_or(End::Front));
    match by {
        BoundKind::Rank if count != UNLIMITED => {
            return Err(Reply::error(
                "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX",
            ));
        }
        BoundKind::Member if with_scores => {
            return Err(Reply::error(
                "ERR syntax error, WITHSCORES not supported in combination with BYLEX",
            ));
        }
        BoundKind::Rank => offset = 0,
        BoundKind::Score | BoundKind::Member => {}
    }
    Ok(RangeArgs {
        key,
        interval: Interval::parse(by, from, start, stop)?,
        from,
        // A negative offset skips everything, and a negative count takes everything.
        offset: offset.cast_unsigned(),
        count: count.cast_unsigned(),
        with_scores,
    })
}

/// Parses ZRANGESTORE: a destination, then the arguments of ZRANGE.
pub fn parse_store<'a>(args: &mut Args<'a>) -> Result<(&'a Bytes, RangeArgs<'a>), Reply> {
    Ok((args.take_ref(), parse(args)?))
}

impl RangeArgs<'_> {
    fn ranks(&self, set: &SortedSet, chunks: &dyn Chunks) -> Result<Range<u64>, Abort> {
        let Range { start, end } = self.interval.ranks(set, chunks)?;
        let skipped = self.offset.min(end - start);
        let taken = self.count.min(end - start - skipped);
        Ok(match self.from {
            End::Front => start + skipped..start + skipped + taken,
            End::Back => end - skipped - taken..end - skipped,
        })
    }
}

pub fn zrange(selection: RangeArgs<'_>, state: &mut State<'_>) -> Result<Reply, Stop> {
    let set = state.open::<SortedSet>(selection.key)?.into_inner();
    let mut remaining = selection.ranks(&set, state)?;
    let (from, with_scores) = (selection.from, selection.with_scores);
    let shape = match with_scores {
        true => Shape::Pairs,
        false => Shape::Array,
    };
    let len = remaining.end - remaining.start;
    let visit = |put: &mut dyn FnMut(&[u8])| set.visit_inline(state, remaining.clone(), put);
    if (from, shape) == (End::Front, Shape::Array)
        && let Some(reply) = long::encoded(state, shape, len, visit)?
    {
        return Ok(reply);
    }
    long::reply(state, shape, len, move |chunks| {
        let page = set.page(chunks, &mut remaining, from)?;
        Ok(flatten(page, with_scores))
    })
}

pub fn zrangestore(
    (destination, selection): (&Bytes, RangeArgs<'_>),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let set = state.open::<SortedSet>(selection.key)?.into_inner();
    let mut ranks = selection.ranks(&set, state)?;
    let bytes = set.bytes_at(state, &ranks)?;
    if let Some(sources) = state.large_sources(bytes, std::slice::from_ref(selection.key))? {
        let computed = LargeResult {
            kind: Type::SortedSet,
            parameters: ranks.clone(),
            pages: move |chunks: &dyn Chunks| {
                let page = set.page(chunks, &mut ranks, End::Front)?;
                Ok(Page::from_elements(Piece::SortedSet, page))
            },
            merge: None,
        };
        let stored = state.store_computed(destination, 0, sources, computed)?;
        return Ok(count(stored));
    }
    let elements = set.range(state, ranks)?;
    store(destination, elements, state)
}

pub fn zcount(selection: RangeArgs<'_>, state: &mut State<'_>) -> Result<Reply, Stop> {
    let set = state.open::<SortedSet>(selection.key)?;
    let ranks = selection.ranks(&set, state)?;
    Ok(count(ranks.end - ranks.start))
}

pub fn zremrange(selection: RangeArgs<'_>, state: &mut State<'_>) -> Result<Reply, Stop> {
    let mut set = state.open::<SortedSet>(selection.key)?;
    let ranks = selection.ranks(&set, state)?;
    let removed = set.remove_range(state, ranks)?;
    state.save(set)?;
    Ok(count(removed))
}
