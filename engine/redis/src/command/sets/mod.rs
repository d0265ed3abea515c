//! Commands on sets.

pub(super) mod algebra;
pub(super) mod pop;
#[cfg(test)]
mod tests;

use bytes::Bytes;

use super::parse::args::Args;
use super::parse::elements::{SampleArgs, Scan, bulks, count};
use super::reply::long::{self, Shape};
use super::{Reply, State, Stop};
use crate::collection::{Chunks, Collection, Pager, Sampling, Set};

pub(super) fn sadd(
    (key, members): (&Bytes, &[Bytes]),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let mut set = state.open::<Set>(key)?;
    set.prefetch(state, members)?;
    let mut added = 0;
    for member in members {
        added += i64::from(set.insert(state, member)?);
    }
    state.save(set)?;
    Ok(Reply::Int(added))
}

pub(super) fn srem(
    (key, members): (&Bytes, &[Bytes]),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let removed = state.remove_named::<Set>(key, members, |set, chunks| {
        set.prefetch(chunks, members)?;
        members
            .iter()
            .map(|member| set.remove(chunks, member).map(u64::from))
            .sum()
    })?;
    Ok(count(removed))
}

pub(super) fn smove([from, to, member]: [&Bytes; 3], state: &mut State<'_>) -> Result<Reply, Stop> {
    let mut source = state.open::<Set>(from)?;
    if !source.exists() || from == to {
        return Ok(Reply::Int(source.contains(state, member)?.into()));
    }
    let mut destination = state.open::<Set>(to)?;
    if !source.remove(state, member)? {
        return Ok(Reply::Int(0));
    }
    destination.insert(state, member)?;
    state.save_as(source, &[('s', "srem")])?;
    state.save(destination)?;
    Ok(Reply::Int(1))
}

pub(super) fn scard(key: &Bytes, state: &mut State<'_>) -> Result<Reply, Stop> {
    Ok(count(state.open::<Set>(key)?.len()))
}

pub(super) fn sismember(
    (key, member): (&Bytes, &Bytes),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let is_member = state.open::<Set>(key)?.contains(state, member)?;
    Ok(Reply::Int(is_member.into()))
}

pub(super) fn smismember(
    (key, members): (&Bytes, &[Bytes]),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let set = state.open::<Set>(key)?;
    set.prefetch(state, members)?;
    let mut replies = Vec::with_capacity(members.len());
    for member in members {
        replies.push(Reply::Int(set.contains(state, member)?.into()));
    }
    Ok(Reply::Array(replies))
}

pub(super) fn smembers(key: &Bytes, state: &mut State<'_>) -> Result<Reply, Stop> {
    let set = state.open::<Set>(key)?.into_inner();
    if let Some(reply) = long::encoded(state, Shape::Set, set.len(), |put| set.visit_packed(put))? {
        return Ok(reply);
    }
    let mut pager = Pager::default();
    long::reply(state, Shape::Set, set.len(), move |chunks: &dyn Chunks| {
        set.page(chunks, &mut pager).map(bulks)
    })
}

pub(super) fn parse_srandmember<'a>(
    args: &mut Args<'a>,
) -> Result<(&'a Bytes, Option<SampleArgs>), Reply> {
    Ok((args.take_ref(), SampleArgs::parse(args, None)?))
}

pub(super) fn srandmember(
    (key, sample): (&Bytes, Option<SampleArgs>),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let set = state.open::<Set>(key)?;
    let mut random = state.random().fork();
    let Some(sample) = sample else {
        let member = set.random(state, &mut random, 1, Sampling::Distinct)?.pop();
        return Ok(member.map_or(Reply::Null, Reply::Bulk));
    };
    let members = set.random(state, &mut random, sample.count(&*set)?, sample.sampling)?;
    Ok(Reply::Array(bulks(members)))
}

pub(super) fn sscan(scan: Scan<'_>, state: &mut State<'_>) -> Result<Reply, Stop> {
    let set = state.open::<Set>(scan.key)?;
    let (cursor, found) = set.scan(state, scan.cursor, scan.count(&*set)?)?;
    Ok(scan.reply(cursor, found.into_iter().map(|member| (member, None))))
}
