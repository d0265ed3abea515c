//! The GEO commands: positions on the Earth, kept as the scores of a sorted set.

mod area;
mod grid;
mod query;
mod search;
mod sphere;
#[cfg(test)]
mod tests;

use bytes::Bytes;

use super::args::{Args, is};
use super::sorted_sets::add::{Add, AddOptions};
use super::sorted_sets::members::map_scores;
use super::sorted_sets::read_score;
use super::{Reply, State, Stop};
use crate::collection::SortedSet;
use crate::double;
use grid::{LATITUDE_MAX, LONGITUDE_MAX};
pub(super) use search::{read_search, search};
use sphere::Point;

/// Units of length, in metres.
const UNITS: [(&str, f64); 4] = [("m", 1.0), ("km", 1000.0), ("ft", 0.3048), ("mi", 1609.34)];

fn read_point(args: &mut Args<'_>) -> Result<Point, Reply> {
    let (longitude, latitude) = (read_score(args.word())?, read_score(args.word())?);
    if longitude.abs() > LONGITUDE_MAX || latitude.abs() > LATITUDE_MAX {
        let text = format!("ERR invalid longitude,latitude pair {longitude:.6},{latitude:.6}");
        return Err(Reply::Error(text.into()));
    }
    Ok(Point {
        longitude,
        latitude,
    })
}

fn read_unit_m(word: &[u8]) -> Result<f64, Reply> {
    const UNKNOWN: Reply = Reply::error("ERR unsupported unit provided. please use M, KM, FT, MI");
    let unit = UNITS.iter().find(|(name, _)| is(word, name));
    unit.map(|&(_, metres)| metres).ok_or(UNKNOWN)
}

fn distance_reply(distance: f64) -> Reply {
    Reply::text(format!("{distance:.4}"))
}

fn position_reply(score: f64) -> Reply {
    let point = grid::point(score);
    let coordinates =
        [point.longitude, point.latitude].map(|degrees| Reply::Double(double::text(degrees)));
    Reply::Array(coordinates.into())
}

/// Reads GEOADD as the ZADD that it stands for.
pub(super) fn read_geoadd<'a>(args: &mut Args<'a>) -> Result<Add<'a>, Reply> {
    let key = args.word();
    let (options, words) = AddOptions::split(args.words(), false);
    if words.is_empty() || !words.len().is_multiple_of(3) || options.check().is_err() {
        return Err(Reply::SYNTAX);
    }
    let mut args = Args::shared(args.command(), words);
    let mut elements = Vec::with_capacity(words.len() / 3);
    while args.len() > 0 {
        let score = grid::score(read_point(&mut args)?);
        elements.push((args.word(), score));
    }
    Ok(Add {
        key,
        options,
        elements,
    })
}

/// Reads the key, two members, and the unit.
pub(super) fn read_geodist<'a>(
    args: &mut Args<'a>,
) -> Result<(&'a Bytes, [&'a Bytes; 2], f64), Reply> {
    let (key, members, unit) = (args.word(), [args.word(), args.word()], args.next_word());
    args.end()?;
    Ok((
        key,
        members,
        unit.map_or(Ok(1.0), |unit| read_unit_m(unit))?,
    ))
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
