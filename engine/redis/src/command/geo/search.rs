//! GEOSEARCH, GEOSEARCHSTORE and the four forms of GEORADIUS.

use std::ops::Range;

use bytes::Bytes;

use super::area::Area;
use super::query::{Order, Query};
use super::{distance_reply, grid, position_reply};
use crate::collection::{Nodes, SortedSet};
use crate::command::args::Args;
use crate::command::sorted_sets;
use crate::command::{Reply, State, Stop};
use trilith_store::halt::Halt;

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
    let set = state.open::<SortedSet>(args.word())?;
    let (area, query) = Query::read(&mut args, destination, &set, state)?;
    let count = query.count.unwrap_or(usize::MAX);
    let enough = if query.takes_any { count } else { usize::MAX };
    let mut matches = find(&set, state, area, enough)?;
    let wants_nearest = query.count.is_some() && !query.takes_any;
    match query.order.or(wants_nearest.then_some(Order::NearestFirst)) {
        Some(Order::NearestFirst) => matches.sort_by(|a, b| a.distance_m.total_cmp(&b.distance_m)),
        Some(Order::FarthestFirst) => matches.sort_by(|a, b| b.distance_m.total_cmp(&a.distance_m)),
        None => {}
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

/// The members inside an area, cell by cell, until there are `enough`.
fn find(set: &SortedSet, nodes: &dyn Nodes, area: Area, enough: usize) -> Result<Vec<Match>, Halt> {
    let mut cells = Vec::new();
    for cell in area.cells() {
        let rank = |score| set.count_below_score(nodes, score, false);
        cells.push(rank(cell.scores().start)?..rank(cell.scores().end)?);
    }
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
