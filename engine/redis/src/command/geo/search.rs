//! GEOSEARCH, GEOSEARCHSTORE and the four forms of GEORADIUS.

use std::ops::Range;

use bytes::Bytes;

use super::area::Area;
use super::query::{Order, Query};
use super::{distance_reply, grid, position_reply};
use crate::archive::rdb::Piece;
use crate::collection::{Chunks, Collection, End, Page, SortedSet, Type};
use crate::command::parse::args::Args;
use crate::command::parse::elements;
use crate::command::state::LargeResult;
use crate::command::{Reply, State, Stop, sorted_sets};
use trilith_store::abort::Abort;
use trilith_store::sorted::sort_long;

/// The memory charged for a match's distance, hash and position in a reply.
const DETAILS_BYTES: usize = 256;

/// A member inside the area.
struct Match {
    member: Bytes,
    score: f64,
    distance_m: f64,
}

/// Passes the arguments through to [`Query::parse`], which needs the sorted set.
pub fn parse_search<'a>(args: &mut Args<'a>) -> Result<Args<'a>, Reply> {
    Ok(Args::shared(args.command(), args.rest_ref()))
}

pub fn search(mut args: Args<'_>, state: &mut State<'_>) -> Result<Reply, Stop> {
    let destination = (args.command() == "geosearchstore").then(|| args.take_ref());
    let source = args.take_ref();
    let set = state.open::<SortedSet>(source)?;
    let (area, query) = Query::parse(&mut args, destination, &set, state)?;
    if let Some(stored) = store_incrementally((source, &set), area, &query, state)? {
        return Ok(elements::count(stored));
    }
    let count = query.count.unwrap_or(usize::MAX);
    let limit = if query.is_any { count } else { usize::MAX };
    let mut matches = find(&set, state, area, limit)?;
    let wants_nearest = query.count.is_some() && !query.is_any;
    if let Some(order) = query.order.or(wants_nearest.then_some(Order::NearestFirst)) {
        sort_long(&mut matches, |a, b| match order {
            Order::NearestFirst => a.distance_m.total_cmp(&b.distance_m),
            Order::FarthestFirst => b.distance_m.total_cmp(&a.distance_m),
        });
    }
    let matches = matches.into_iter().take(count);
    if query.has_details() {
        state.reserve(matches.len().saturating_mul(DETAILS_BYTES))?;
    }
    let Some(destination) = query.destination else {
        let replies = matches.map(|found| found.reply(&query));
        return Ok(Reply::Array(replies.collect()));
    };
    let elements = matches.map(|found| match query.stores_distance {
        true => (found.member, found.distance_m / query.unit_m),
        false => (found.member, found.score),
    });
    sorted_sets::store(destination, elements.collect(), state)
}

/// Stores all matches by an incremental build, if there is a destination and the result may be large. Returns their number.
fn store_incrementally(
    (source, set): (&Bytes, &SortedSet),
    area: Area,
    query: &Query<'_>,
    state: &mut State<'_>,
) -> Result<Option<u64>, Stop> {
    let Some(destination) = query
        .destination
        .filter(|_| query.count.is_none() && state.should_build(set.bytes()))
    else {
        return Ok(None);
    };
    let mut cells = cell_ranks(set, state, area)?;
    let sizes = cells.iter().map(|ranks| set.bytes_at(state, ranks));
    let bytes = sizes.sum::<Result<u64, _>>()?;
    let Some(sources) = state.large_sources(bytes, std::slice::from_ref(source))? else {
        return Ok(None);
    };
    let (set, unit_m) = (set.clone(), query.stores_distance.then_some(query.unit_m));
    let pages = move |chunks: &dyn Chunks| {
        let Some(ranks) = cells.iter_mut().find(|ranks| !ranks.is_empty()) else {
            return Ok(None);
        };
        let page = set.page(chunks, ranks, End::Front)?;
        let inside = page.into_iter().filter_map(|(member, score)| {
            let distance_m = area.distance_inside_m(grid::point(score))?;
            Some((member, unit_m.map_or(score, |unit_m| distance_m / unit_m)))
        });
        Ok(Some(Page::Elements(Piece::SortedSet(inside.collect()))))
    };
    let computed = LargeResult {
        kind: Type::SortedSet,
        parameters: format!("{area:?} {unit_m:?}"),
        pages,
        // A very large area can list the same cell twice.
        merge: Some(f64::max),
    };
    let stored = state.store_computed(destination, 0, sources, computed)?;
    Ok(Some(stored))
}

/// Returns the rank range of the members in each cell that covers `area`.
fn cell_ranks(set: &SortedSet, chunks: &dyn Chunks, area: Area) -> Result<Vec<Range<u64>>, Abort> {
    let rank = |score| set.count_below_score(chunks, score, false);
    area.cells()
        .into_iter()
        .map(|cell| Ok(rank(cell.scores().start)?..rank(cell.scores().end)?))
        .collect()
}

/// Returns up to `limit` members inside `area`, searching cell by cell.
fn find(
    set: &SortedSet,
    chunks: &dyn Chunks,
    area: Area,
    limit: usize,
) -> Result<Vec<Match>, Abort> {
    let cells = cell_ranks(set, chunks, area)?.into_iter();
    let mut matches = Vec::new();
    for ranks in cells.flat_map(|ranks| batches(ranks, limit as u64)) {
        for (member, score) in set.range(chunks, ranks)? {
            if let Some(distance_m) = area.distance_inside_m(grid::point(score)) {
                matches.push(Match {
                    member,
                    score,
                    distance_m,
                });
            }
            if matches.len() == limit {
                return Ok(matches);
            }
        }
    }
    Ok(matches)
}

/// Splits ranks into batches of doubling length. A search that ends early reads little, and a long one aborts on cache
/// misses only a logarithmic number of times.
fn batches(mut ranks: Range<u64>, mut len: u64) -> impl Iterator<Item = Range<u64>> {
    std::iter::from_fn(move || {
        let batch = ranks.start..ranks.end.min(ranks.start.saturating_add(len));
        (ranks.start, len) = (batch.end, len.saturating_mul(2));
        (!batch.is_empty()).then_some(batch)
    })
}

impl Match {
    fn reply(self, query: &Query<'_>) -> Reply {
        let member = Reply::Bulk(self.member);
        if !query.has_details() {
            return member;
        }
        let distance = || distance_reply(self.distance_m / query.unit_m);
        let parts = [
            Some(member),
            query.with_distance.then(distance),
            query.with_hash.then_some(Reply::Int(self.score as i64)),
            query.with_position.then(|| position_reply(self.score)),
        ];
        Reply::Array(parts.into_iter().flatten().collect())
    }
}
