//! GEOSEARCH, GEOSEARCHSTORE and the four forms of GEORADIUS.

use std::ops::Range;

use bytes::Bytes;

use super::area::Area;
use super::query::{Order, Query};
use super::{distance_reply, grid, position_reply};
use crate::archive::rdb::Piece;
use crate::collection::{Collection, End, Nodes, Page, SortedSet, Type};
use crate::command::args::Args;
use crate::command::state::Computed;
use crate::command::{Reply, State, Stop};
use crate::command::{elements, sorted_sets};
use trilith_store::abort::Abort;
use trilith_store::sorted::sort_long;

/// What the distance, hash and position of a match take in a reply.
const DETAILS_BYTES: usize = 256;

/// A member inside the area.
struct Match {
    member: Bytes,
    score: f64,
    distance_m: f64,
}

/// Leaves the words to [`Query::read`], which needs the sorted set.
pub fn read_search<'a>(args: &mut Args<'a>) -> Result<Args<'a>, Reply> {
    Ok(Args::shared(args.command(), args.words()))
}

pub fn search(mut args: Args<'_>, state: &mut State<'_>) -> Result<Reply, Stop> {
    let destination = (args.command() == "geosearchstore").then(|| args.word());
    let source = args.word();
    let set = state.open::<SortedSet>(source)?;
    let (area, query) = Query::read(&mut args, destination, &set, state)?;
    if let Some(stored) = store_in_steps((source, &set), area, &query, state)? {
        return Ok(elements::count(stored));
    }
    let count = query.count.unwrap_or(usize::MAX);
    let enough = if query.takes_any { count } else { usize::MAX };
    let mut matches = find(&set, state, area, enough)?;
    let wants_nearest = query.count.is_some() && !query.takes_any;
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
        return Ok(Reply::Array(
            matches.map(|found| found.reply(&query)).collect(),
        ));
    };
    let elements = matches.map(|found| match query.stores_distance {
        true => (found.member, found.distance_m / query.unit_m),
        false => (found.member, found.score),
    });
    sorted_sets::store(destination, elements.collect(), state)
}

/// Stores all matches, if that is asked for and they may be many. Returns their number.
fn store_in_steps(
    (source, set): (&Bytes, &SortedSet),
    area: Area,
    query: &Query<'_>,
    state: &mut State<'_>,
) -> Result<Option<u64>, Stop> {
    let Some(destination) = query
        .destination
        .filter(|_| query.count.is_none() && state.builds_at(set.bytes()))
    else {
        return Ok(None);
    };
    let mut cells = cell_ranks(set, state, area)?;
    let bytes = cells
        .iter()
        .map(|ranks| set.bytes_at(state, ranks))
        .sum::<Result<u64, _>>()?;
    let Some(sources) = state.large_sources(bytes, std::slice::from_ref(source))? else {
        return Ok(None);
    };
    let (set, unit_m) = (set.clone(), query.stores_distance.then_some(query.unit_m));
    let pages = move |nodes: &dyn Nodes| {
        let Some(ranks) = cells.iter_mut().find(|ranks| !ranks.is_empty()) else {
            return Ok(None);
        };
        let inside =
            set.page(nodes, ranks, End::Front)?
                .into_iter()
                .filter_map(|(member, score)| {
                    let distance_m = area.distance_inside_m(grid::point(score))?;
                    Some((member, unit_m.map_or(score, |unit_m| distance_m / unit_m)))
                });
        Ok(Some(Page::Elements(Piece::SortedSet(inside.collect()))))
    };
    let computed = Computed {
        of: Type::SortedSet,
        parameters: format!("{area:?} {unit_m:?}"),
        pages,
        // The cells of a very large area repeat.
        merge: Some(f64::max),
    };
    state
        .store_computed(destination, 0, sources, computed)
        .map(Some)
}

/// The ranks of the members in each cell that an area touches.
fn cell_ranks(set: &SortedSet, nodes: &dyn Nodes, area: Area) -> Result<Vec<Range<u64>>, Abort> {
    let rank = |score| set.count_below_score(nodes, score, false);
    area.cells()
        .into_iter()
        .map(|cell| Ok(rank(cell.scores().start)?..rank(cell.scores().end)?))
        .collect()
}

/// The members inside an area, cell by cell, until there are `enough`.
fn find(
    set: &SortedSet,
    nodes: &dyn Nodes,
    area: Area,
    enough: usize,
) -> Result<Vec<Match>, Abort> {
    let cells = cell_ranks(set, nodes, area)?;
    let mut matches = Vec::new();
    for ranks in cells
        .into_iter()
        .flat_map(|ranks| batches(ranks, enough as u64))
    {
        for (member, score) in set.range(nodes, ranks)? {
            if let Some(distance_m) = area.distance_inside_m(grid::point(score)) {
                matches.push(Match {
                    member,
                    score,
                    distance_m,
                });
            }
            if matches.len() == enough {
                return Ok(matches);
            }
        }
    }
    Ok(matches)
}

/// Cuts ranks into batches that double in length. A search that ends early reads little, and a long one halts for cold
/// nodes only a logarithmic number of times.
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
        let parts = [
            Some(member),
            query
                .with_distance
                .then(|| distance_reply(self.distance_m / query.unit_m)),
            query.with_hash.then_some(Reply::Int(self.score as i64)),
            query.with_position.then(|| position_reply(self.score)),
        ];
        Reply::Array(parts.into_iter().flatten().collect())
    }
}
