//! Commands on lists. Those that address elements by index or by value are here; pushes and pops are in [`ends`].

pub(super) mod ends;
#[cfg(test)]
mod tests;

use bytes::Bytes;

use super::parse::args::{Args, is_keyword};
use super::parse::elements::{bulks, count, index_range, parse_end, position};
use super::reply::long::{self, Shape};
use super::{METERED_SINCE, Reply, State, Stop, parse_integer};
use crate::archive::rdb::Piece;
use crate::collection::{Chunks, Collection, End, List, Page, ReadPages};

pub(super) fn llen(key: &Bytes, state: &mut State<'_>) -> Result<Reply, Stop> {
    Ok(count(state.open::<List>(key)?.len()))
}

/// Parses and resolves an index, or returns `None` if it is out of range. Redis parses the index only after finding the
/// list.
fn locate(index: &[u8], list: &List) -> Result<Option<u64>, Reply> {
    let index = parse_integer(index).ok_or(Reply::NOT_AN_INTEGER)?;
    Ok(position(index, list.len()).filter(|&at| at < list.len()))
}

pub(super) fn lindex((key, index): (&Bytes, &Bytes), state: &mut State<'_>) -> Result<Reply, Stop> {
    let list = state.open::<List>(key)?;
    if list.exists()
        && let Some(at) = locate(index, &list)?
    {
        return Ok(list.get(state, at)?.map_or(Reply::Null, Reply::Bulk));
    }
    Ok(Reply::Null)
}

pub(super) fn lset(
    [key, index, element]: [&Bytes; 3],
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let mut list = state.open::<List>(key)?;
    if !list.exists() {
        return Err(Reply::error("ERR no such key").into());
    }
    let at = locate(index, &list)?.ok_or(Reply::error("ERR index out of range"))?;
    list.set(state, at, element)?;
    state.save(list)?;
    Ok(Reply::OK)
}

/// Parses `key start stop`.
pub(super) fn parse_range<'a>(args: &mut Args<'a>) -> Result<(&'a Bytes, i64, i64), Reply> {
    Ok((args.take_ref(), args.integer()?, args.integer()?))
}

pub(super) fn lrange(
    (key, start, stop): (&Bytes, i64, i64),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let list = state.open::<List>(key)?.into_inner();
    let mut remaining = index_range(start, stop, list.len());
    let len = remaining.end - remaining.start;
    let visit = |put: &mut dyn FnMut(&[u8])| list.visit_inline(state, remaining.clone(), put);
    if let Some(reply) = long::encoded(state, Shape::Array, len, visit)? {
        return Ok(reply);
    }
    long::reply(state, Shape::Array, len, move |chunks: &dyn Chunks| {
        list.page(chunks, &mut remaining, End::Front).map(bulks)
    })
}

pub(super) fn ltrim(
    (key, start, stop): (&Bytes, i64, i64),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let mut list = state.open::<List>(key)?;
    let keep = index_range(start, stop, list.len());
    list.trim(state, keep)?;
    // Redis sends the event even if nothing was removed.
    if list.exists() && !list.is_changed() {
        state.notify(key, ('l', "ltrim"), Some(List::TYPE));
    }
    state.save(list)?;
    Ok(Reply::OK)
}

/// A key, the side of the pivot to insert at, the pivot, and the element.
type LinsertArgs<'a> = (&'a Bytes, End, &'a Bytes, &'a Bytes);

pub(super) fn parse_linsert<'a>(args: &mut Args<'a>) -> Result<LinsertArgs<'a>, Reply> {
    let (key, side) = (args.take_ref(), parse_end(args, ["before", "after"])?);
    Ok((key, side, args.take_ref(), args.take_ref()))
}

pub(super) fn linsert(
    (key, side, pivot, element): LinsertArgs<'_>,
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let mut list = state.open::<List>(key)?;
    if list.exists() && !list.insert(state, pivot, side, element)? {
        return Ok(Reply::Int(-1));
    }
    let len = list.len();
    state.save(list)?;
    Ok(count(len))
}

/// The error for a count or rank of `i64::MIN`, which cannot be negated.
const OUT_OF_RANGE: Reply = Reply::error(
    "ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807",
);

pub(super) fn parse_lrem<'a>(args: &mut Args<'a>) -> Result<(&'a Bytes, i64, &'a Bytes), Reply> {
    Ok((args.take_ref(), args.integer()?, args.take_ref()))
}

pub(super) fn lrem(
    (key, signed_count, element): (&Bytes, i64, &Bytes),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    if signed_count == i64::MIN && state.scope.params.semantics >= METERED_SINCE {
        return Ok(OUT_OF_RANGE);
    }
    let list = state.open::<List>(key)?;
    let max_count = unlimited_if_zero(signed_count.unsigned_abs());
    let from = end_by_sign(signed_count);
    if let Some(removed) = state.try_in_place(list, |list, chunks| {
        list.remove(chunks, element, from, max_count)
    })? {
        return Ok(count(removed));
    }
    let list = state.open::<List>(key)?.into_inner();
    let len = list.len();
    let rest = pages_without(list, element.clone(), from, max_count);
    let removed = state.replace_with_remainder(key, len, &(signed_count, element), rest)?;
    Ok(count(removed))
}

/// Returns the pages of `list` without the first `max_count` occurrences of `element`, counted from the end `from`.
fn pages_without(list: List, element: Bytes, from: End, mut max_count: u64) -> impl ReadPages {
    // To remove from the back, a first pass counts the occurrences, so that the second can keep the earlier ones.
    let mut uncounted = 0..if from == End::Back { list.len() } else { 0 };
    let (mut remaining, mut occurrences) = (0..list.len(), 0);
    move |chunks: &dyn Chunks| {
        if !uncounted.is_empty() {
            let page = list.page(chunks, &mut uncounted, End::Front)?;
            occurrences += page.iter().filter(|other| **other == element).count() as u64;
            return Ok(Some(Page::Elements(Piece::List(Vec::new()))));
        }
        let mut page = list.page(chunks, &mut remaining, End::Front)?;
        if page.is_empty() {
            return Ok(None);
        }
        page.retain(|other| {
            let is_removed = *other == element && max_count > 0 && occurrences <= max_count;
            occurrences = occurrences.saturating_sub((*other == element).into());
            max_count -= u64::from(is_removed);
            !is_removed
        });
        Ok(Some(Page::Elements(Piece::List(page))))
    }
}

/// The arguments of LPOS.
pub(super) struct LposArgs<'a> {
    key: &'a Bytes,
    element: &'a Bytes,
    /// The 1-based number of the first match to return; negative to search from the back.
    rank: i64,
    count: Option<u64>,
    max_len: u64,
}

pub(super) fn parse_lpos<'a>(args: &mut Args<'a>) -> Result<LposArgs<'a>, Reply> {
    let mut search = LposArgs {
        key: args.take_ref(),
        element: args.take_ref(),
        rank: 1,
        count: None,
        max_len: 0,
    };
    while args.len() >= 2 {
        let option = args.take_ref();
        if is_keyword(option, "rank") {
            search.rank = parse_rank(args)?;
        } else if is_keyword(option, "count") {
            search.count = Some(args.integer_at_least(0, "ERR COUNT can't be negative")?);
        } else if is_keyword(option, "maxlen") {
            search.max_len = args.integer_at_least(0, "ERR MAXLEN can't be negative")?;
        } else {
            return Err(Reply::SYNTAX);
        }
    }
    args.end()?;
    Ok(search)
}

fn parse_rank(args: &mut Args<'_>) -> Result<i64, Reply> {
    match args.integer()? {
        0 => Err(Reply::error(
            "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... \
             or use negative to start from the end of the list",
        )),
        i64::MIN => Err(OUT_OF_RANGE),
        rank => Ok(rank),
    }
}

pub(super) fn lpos(search: LposArgs<'_>, state: &mut State<'_>) -> Result<Reply, Stop> {
    let list = state.open::<List>(search.key)?;
    let skipped = search.rank.unsigned_abs() - 1;
    let max_matches = skipped.saturating_add(search.count.map_or(1, unlimited_if_zero));
    let (from, max_compared) = (end_by_sign(search.rank), unlimited_if_zero(search.max_len));
    let mut found = list
        .positions(state, search.element, from, max_matches, max_compared)?
        .into_iter()
        .skip(skipped.try_into().unwrap_or(usize::MAX))
        .map(count);
    Ok(match search.count {
        Some(_) => Reply::Array(found.collect()),
        None => found.next().unwrap_or(Reply::Null),
    })
}

fn end_by_sign(number: i64) -> End {
    if number < 0 { End::Back } else { End::Front }
}

fn unlimited_if_zero(limit: u64) -> u64 {
    if limit == 0 { u64::MAX } else { limit }
}
