//! Commands that read, count, store or remove an interval: ZRANGE and its older forms, ZCOUNT, ZREMRANGEBYRANK and
//! their like.

use std::ops::Range;

use bytes::Bytes;

use super::interval::{By, Interval};
use super::{flat, store};
use crate::archive::rdb::Piece;
use crate::collection::{End, Nodes, Page, SortedSet, Type};
use crate::command::args::{Args, is};
use crate::command::elements::count;
use crate::command::long::{self, Shape};
use crate::command::state::Computed;
use crate::command::{Reply, State, Stop};
use trilith_store::abort::Abort;

/// The count of LIMIT that is the same as no LIMIT.
const UNLIMITED: i64 = -1;

/// The arguments of ZRANGE, in any of its forms.
pub struct Selection<'a> {
    key: &'a Bytes,
    interval: Interval<'a>,
    from: End,
    offset: u64,
    count: u64,
    with_scores: bool,
}

/// The kind of bounds and the direction, where a command's name gives them instead of options.
fn named_form(command: &str) -> Option<(By, End)> {
    Some(match command {
        "zrangebyscore" | "zcount" | "zremrangebyscore" => (By::Score, End::Front),
        "zrangebylex" | "zlexcount" | "zremrangebylex" => (By::Member, End::Front),
        "zrevrange" => (By::Rank, End::Back),
        "zrevrangebyscore" => (By::Score, End::Back),
        "zrevrangebylex" => (By::Member, End::Back),
        _ => return None,
    })
}

/// Reads a key, two bounds, and options if the command's arity allows any.
pub fn read<'a>(args: &mut Args<'a>) -> Result<Selection<'a>, Reply> {
    let (key, start, stop) = (args.word(), args.word(), args.word());
    let (mut by, mut from) = named_form(args.command()).unzip();
    let (mut offset, mut count, mut with_scores) = (0, UNLIMITED, false);
    while let Some(word) = args.next_word() {
        match word {
            _ if is(word, "withscores") && args.command() != "zrangestore" => with_scores = true,
            _ if is(word, "limit") && args.len() >= 2 => {
                (offset, count) = (args.integer()?, args.integer()?)
            }
            _ if is(word, "rev") && from.is_none() => from = Some(End::Back),
            _ if is(word, "byscore") && by.is_none() => by = Some(By::Score),
            _ if is(word, "bylex") && by.is_none() => by = Some(By::Member),
            _ => return Err(Reply::SYNTAX),
        }
    }
    let (by, from) = (by.unwrap_or(By::Rank), from.unwrap_or(End::Front));
    match by {
        By::Rank if count != UNLIMITED => {
            return Err(Reply::error(
                "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX",
            ));
        }
        By::Member if with_scores => {
            return Err(Reply::error(
                "ERR syntax error, WITHSCORES not supported in combination with BYLEX",
            ));
        }
        By::Rank => offset = 0,
        By::Score | By::Member => {}
    }
    Ok(Selection {
        key,
        interval: Interval::read(by, from, start, stop)?,
        from,
        // A negative offset skips everything, and a negative count takes everything.
        offset: offset.cast_unsigned(),
        count: count.cast_unsigned(),
        with_scores,
    })
}

/// Reads the destination too.
pub fn read_store<'a>(args: &mut Args<'a>) -> Result<(&'a Bytes, Selection<'a>), Reply> {
    Ok((args.word(), read(args)?))
}

impl Selection<'_> {
    fn ranks(&self, set: &SortedSet, nodes: &dyn Nodes) -> Result<Range<u64>, Abort> {
        let Range { start, end } = self.interval.ranks(set, nodes)?;
        let skipped = self.offset.min(end - start);
        let taken = self.count.min(end - start - skipped);
        Ok(match self.from {
            End::Front => start + skipped..start + skipped + taken,
            End::Back => end - skipped - taken..end - skipped,
        })
    }
}

pub fn zrange(selection: Selection<'_>, state: &mut State<'_>) -> Result<Reply, Stop> {
    let set = state.open::<SortedSet>(selection.key)?.into_inner();
    let mut left = selection.ranks(&set, state)?;
    let (from, with_scores) = (selection.from, selection.with_scores);
    let shape = if with_scores {
        Shape::Pairs
    } else {
        Shape::Array
    };
    long::reply(state, shape, left.end - left.start, move |nodes| {
        Ok(flat(set.page(nodes, &mut left, from)?, with_scores))
    })
}

pub fn zrangestore(
    (destination, selection): (&Bytes, Selection<'_>),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let set = state.open::<SortedSet>(selection.key)?.into_inner();
    let mut ranks = selection.ranks(&set, state)?;
    let bytes = set.bytes_at(state, &ranks)?;
    if let Some(sources) = state.large_sources(bytes, std::slice::from_ref(selection.key))? {
        let computed = Computed {
            of: Type::SortedSet,
            parameters: ranks.clone(),
            pages: move |nodes: &dyn Nodes| {
                Ok(Page::of(
                    Piece::SortedSet,
                    set.page(nodes, &mut ranks, End::Front)?,
                ))
            },
            merge: None,
        };
        return state
            .store_computed(destination, 0, sources, computed)
            .map(count);
    }
    let elements = set.range(state, ranks)?;
    store(destination, elements, state)
}

pub fn zcount(selection: Selection<'_>, state: &mut State<'_>) -> Result<Reply, Stop> {
    let set = state.open::<SortedSet>(selection.key)?;
    let ranks = selection.ranks(&set, state)?;
    Ok(count(ranks.end - ranks.start))
}

pub fn zremrange(selection: Selection<'_>, state: &mut State<'_>) -> Result<Reply, Stop> {
    let mut set = state.open::<SortedSet>(selection.key)?;
    let ranks = selection.ranks(&set, state)?;
    let removed = set.remove_range(state, ranks)?;
    state.save(set)?;
    Ok(count(removed))
}
