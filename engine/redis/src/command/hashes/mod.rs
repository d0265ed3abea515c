//! Commands on hashes.

pub(super) mod expiry;
#[cfg(test)]
mod expiry_tests;
pub(super) mod field_args;
#[cfg(test)]
mod tests;

use std::iter::once;
use std::ops::Range;
use std::slice::from_ref;

use bytes::Bytes;

use super::number::long_double::LongDouble;
use super::parse::args::Args;
use super::parse::elements::{SampleArgs, Scan, count};
use super::reply::long::{self, Shape};
use super::strings::floats::NOT_A_FLOAT;
use super::{Reply, State, Stop, parse_integer};
use crate::collection::{Chunks, Collection, Hash, Pager, Sampling};

/// A key and its field-value pairs.
type HsetArgs<'a> = (&'a Bytes, &'a [[Bytes; 2]]);

pub(super) fn parse_hset<'a>(args: &mut Args<'a>) -> Result<HsetArgs<'a>, Reply> {
    match (args.take_ref(), args.rest_ref().as_chunks()) {
        (key, (pairs, [])) => Ok((key, pairs)),
        _ => Err(Reply::wrong_arity(args.command())),
    }
}

pub(super) fn hset((key, pairs): HsetArgs<'_>, state: &mut State<'_>) -> Result<Reply, Stop> {
    let fields = pairs.iter().map(|[field, _]| field);
    let mut hash = state.open_overwriting(key, fields.clone())?;
    hash.prefetch_writes(state, fields)?;
    let mut added = 0;
    for [field, value] in pairs {
        added += i64::from(hash.insert(state, field, value)?);
    }
    state.save(hash)?;
    Ok(Reply::Int(added))
}

pub(super) fn hmset(assignments: HsetArgs<'_>, state: &mut State<'_>) -> Result<Reply, Stop> {
    hset(assignments, state).map(|_| Reply::OK)
}

pub(super) fn hsetnx(
    [key, field, value]: [&Bytes; 3],
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let mut hash = state.open_expiring(key, once(field))?;
    if hash.contains(state, field)? {
        return Ok(Reply::Int(0));
    }
    hash.insert(state, field, value)?;
    state.save(hash)?;
    Ok(Reply::Int(1))
}

pub(super) fn hdel(
    (key, fields): (&Bytes, &[Bytes]),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let removed = state.remove_named::<Hash>(key, fields, |hash, chunks| {
        hash.prefetch_writes(chunks, fields)?;
        fields
            .iter()
            .map(|field| hash.remove(chunks, field).map(u64::from))
            .sum()
    })?;
    Ok(count(removed))
}

pub(super) fn parse_hincrby<'a>(args: &mut Args<'a>) -> Result<(&'a Bytes, &'a Bytes, i64), Reply> {
    Ok((args.take_ref(), args.take_ref(), args.integer()?))
}

pub(super) fn hincrby(
    (key, field, increment): (&Bytes, &Bytes, i64),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let mut hash = state.open_expiring(key, once(field))?;
    let sum = hash
        .get(state, field)?
        .map_or(Some(0), |old| parse_integer(&old))
        .ok_or(Reply::error("ERR hash value is not an integer"))?
        .checked_add(increment)
        .ok_or(Reply::error("ERR increment or decrement would overflow"))?;
    hash.update(state, field, sum.to_string().as_bytes())?;
    state.save(hash)?;
    Ok(Reply::Int(sum))
}

pub(super) fn parse_hincrbyfloat<'a>(
    args: &mut Args<'a>,
) -> Result<(&'a Bytes, &'a Bytes, LongDouble), Reply> {
    let (key, field) = (args.take_ref(), args.take_ref());
    match LongDouble::parse(args.take_ref()).ok_or(NOT_A_FLOAT)? {
        LongDouble::Infinite { .. } => Err(Reply::error("ERR value is NaN or Infinity")),
        increment => Ok((key, field, increment)),
    }
}

pub(super) fn hincrbyfloat(
    (key, field, increment): (&Bytes, &Bytes, LongDouble),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let mut hash = state.open_expiring(key, once(field))?;
    let sum = hash
        .get(state, field)?
        .map_or(Some(LongDouble::ZERO), |old| LongDouble::parse(&old))
        .ok_or(Reply::error("ERR hash value is not a float"))?
        .checked_add(increment)
        .ok_or(Reply::error("ERR increment would produce NaN or Infinity"))?
        .format();
    hash.update(state, field, sum.as_bytes())?;
    state.save(hash)?;
    Ok(Reply::text(sum))
}

pub(super) fn hget((key, field): (&Bytes, &Bytes), state: &mut State<'_>) -> Result<Reply, Stop> {
    let value = state.open_fields(key, from_ref(field))?.get(state, field)?;
    Ok(value.map_or(Reply::Null, Reply::Bulk))
}

pub(super) fn hmget(
    (key, fields): (&Bytes, &[Bytes]),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let hash = state.open_fields(key, fields)?;
    let mut values = Vec::with_capacity(fields.len());
    for field in fields {
        values.push(hash.get(state, field)?.map_or(Reply::Null, Reply::Bulk));
    }
    Ok(Reply::Array(values))
}

pub(super) fn hexists(
    (key, field): (&Bytes, &Bytes),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let hash = state.open_fields(key, from_ref(field))?;
    Ok(Reply::Int(hash.contains(state, field)?.into()))
}

pub(super) fn hstrlen(
    (key, field): (&Bytes, &Bytes),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let value = state.open_fields(key, from_ref(field))?.get(state, field)?;
    Ok(count(value.map_or(0, |value| value.len() as u64)))
}

pub(super) fn hlen(key: &Bytes, state: &mut State<'_>) -> Result<Reply, Stop> {
    Ok(count(state.open::<Hash>(key)?.len()))
}

pub(super) fn hgetall(key: &Bytes, state: &mut State<'_>) -> Result<Reply, Stop> {
    reply_with_all(key, Shape::Map, 0..2, state)
}

pub(super) fn hkeys(key: &Bytes, state: &mut State<'_>) -> Result<Reply, Stop> {
    reply_with_all(key, Shape::Array, 0..1, state)
}

pub(super) fn hvals(key: &Bytes, state: &mut State<'_>) -> Result<Reply, Stop> {
    reply_with_all(key, Shape::Array, 1..2, state)
}

/// Replies with the selected `parts` of every pair in the hash: 0 is the field, and 1 its value.
fn reply_with_all(
    key: &Bytes,
    shape: Shape,
    parts: Range<usize>,
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let fields = state.open_live(key)?;
    let hash = fields.hash();
    let encoded = long::encoded(state, shape, hash.len(), |put| {
        hash.visit_packed(|field, value| {
            for part in &[field, value][parts.clone()] {
                put(part);
            }
        })
    });
    if let Some(reply) = encoded? {
        return Ok(reply);
    }
    let (len, skips_expired, mut pager) = (hash.len(), fields.skips_expired(), Pager::default());
    let read_page = move |chunks: &dyn Chunks| {
        let select_parts = |pair| {
            let pair = <[Bytes; 2]>::from(pair);
            pair.into_iter().take(parts.end).skip(parts.start)
        };
        let pairs = fields.page(chunks, &mut pager)?.into_iter();
        Ok(pairs.flat_map(select_parts).map(Reply::Bulk).collect())
    };
    // When expired fields are skipped, each live field costs a lookup. Page the reply, so that a transaction does not do
    // those lookups while it blocks other writes.
    match skips_expired && long::may_page(state, len) {
        true => long::paged(state, shape, len, read_page),
        false => long::reply(state, shape, len, read_page),
    }
}

pub(super) fn parse_hrandfield<'a>(
    args: &mut Args<'a>,
) -> Result<(&'a Bytes, Option<SampleArgs>), Reply> {
    let key = args.take_ref();
    Ok((key, SampleArgs::parse(args, Some("withvalues"))?))
}

pub(super) fn hrandfield(
    (key, sample): (&Bytes, Option<SampleArgs>),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let hash = state.open_live(key)?;
    let mut rng = state.random().fork();
    let Some(sample) = sample else {
        let picked = hash.random(state, &mut rng, 1, Sampling::Distinct)?.pop();
        return Ok(picked.map_or(Reply::Null, |(field, _)| Reply::Bulk(field)));
    };
    let count = sample.sample_size(hash.hash().len(), hash.known_bytes())?;
    let picked = hash.random(state, &mut rng, count, sample.sampling)?;
    let pairs = picked
        .into_iter()
        .map(|(field, value)| (Reply::Bulk(field), Reply::Bulk(value)));
    Ok(if sample.with_values {
        Reply::Pairs(pairs.collect())
    } else {
        Reply::Array(pairs.map(|(field, _)| field).collect())
    })
}

pub(super) fn hscan(scan: Scan<'_>, state: &mut State<'_>) -> Result<Reply, Stop> {
    let fields = state.open_live_part(scan.key)?;
    let (cursor, found) = fields.scan(state, scan.cursor, scan.count(fields.hash())?)?;
    let found = found.into_iter().map(|(field, value)| (field, Some(value)));
    Ok(scan.reply(cursor, found))
}
