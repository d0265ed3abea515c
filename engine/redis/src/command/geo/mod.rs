//! The GEO commands, which store coordinates as the scores of a sorted set.

mod area;
mod grid;
mod query;
mod search;
mod sphere;
#[cfg(test)]
mod tests;

use bytes::Bytes;

use super::parse::args::{Args, is_keyword};
use super::sorted_sets::add::{AddArgs, AddOptions};
use super::sorted_sets::members::map_scores;
use super::sorted_sets::parse_score;
use super::{Reply, State, Stop};
use crate::collection::SortedSet;
use crate::double;
use grid::{MAX_LATITUDE, MAX_LONGITUDE};
pub(super) use search::{parse_search, search};
use sphere::Point;

/// Units of length, in metres.
const UNITS: [(&str, f64); 4] = [("m", 1.0), ("km", 1000.0), ("ft", 0.3048), ("mi", 1609.34)];

fn parse_point(args: &mut Args<'_>) -> Result<Point, Reply> {
    let (longitude, latitude) = (parse_score(args.take_ref())?, parse_score(args.take_ref())?);
    if longitude.abs() > MAX_LONGITUDE || latitude.abs() > MAX_LATITUDE {
        let text = format!("ERR invalid longitude,latitude pair {longitude:.6},{latitude:.6}");
        return Err(Reply::Error(text.into()));
    }
    Ok(Point {
        longitude,
        latitude,
    })
}

fn parse_unit_m(arg: &[u8]) -> Result<f64, Reply> {
    const UNKNOWN_UNIT: Reply =
        Reply::error("ERR unsupported unit provided. please use M, KM, FT, MI");
    let unit = UNITS.iter().find(|(name, _)| is_keyword(arg, name));
    unit.map(|&(_, metres)| metres).ok_or(UNKNOWN_UNIT)
}

/// Formats a distance with four decimals. Integers are several times faster to format than floats.
fn distance_reply(distance: f64) -> Reply {
    let scaled = (distance * 10_000.0).round_ties_even() as u64;
    Reply::text(format!("{}.{:04}", scaled / 10_000, scaled % 10_000))
}

fn position_reply(score: f64) -> Reply {
    let point = grid::point(score);
    let coordinates =
        [point.longitude, point.latitude].map(|degrees| Reply::Double(double::text(degrees)));
    Reply::Array(coordinates.into())
}

/// Parses GEOADD into the equivalent ZADD.
pub(super) fn parse_geoadd<'a>(args: &mut Args<'a>) -> Result<AddArgs<'a>, Reply> {
    let key = args.take_ref();
    let (options, triples) = AddOptions::split(args.rest_ref(), false);
    if triples.is_empty() || !triples.len().is_multiple_of(3) || options.check().is_err() {
        return Err(Reply::SYNTAX);
    }
    let mut args = Args::shared(args.command(), triples);
    let mut elements = Vec::with_capacity(triples.len() / 3);
    while args.len() > 0 {
        let score = grid::score(parse_point(&mut args)?);
        elements.push((args.take_ref(), score));
    }
    Ok(AddArgs {
        key,
        options,
        elements,
    })
}

/// Parses the key, two members and the unit.
pub(super) fn parse_geodist<'a>(
    args: &mut Args<'a>,
) -> Result<(&'a Bytes, [&'a Bytes; 2], f64), Reply> {
    let key = args.take_ref();
    let members = [args.take_ref(), args.take_ref()];
    let unit = args.next_ref();
    args.end()?;
    let unit_m = unit.map_or(Ok(1.0), |unit| parse_unit_m(unit))?;
    Ok((key, members, unit_m))
}

pub(super) fn geodist(
    (key, [from, to], unit_m): (&Bytes, [&Bytes; 2], f64),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let set = state.open::<SortedSet>(key)?;
    let scores = set.score(state, from)?.zip(set.score(state, to)?);
    Ok(scores.map_or(Reply::Null, |(from, to)| {
        distance_reply(grid::point(from).distance_m(grid::point(to)) / unit_m)
    }))
}

pub(super) fn geohash(
    (key, members): (&Bytes, &[Bytes]),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    map_scores(key, members, state, |score| {
        score.map_or(Reply::Null, |score| {
            Reply::text(grid::geohash(grid::point(score)))
        })
    })
}

pub(super) fn geopos(
    (key, members): (&Bytes, &[Bytes]),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    map_scores(key, members, state, |score| {
        score.map_or(Reply::NullArray, position_reply)
    })
}
