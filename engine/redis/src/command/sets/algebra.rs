//! Intersections, unions and differences of sets. An absent key is an empty set.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::archive::rdb::Piece;
use crate::collection::{Chunks, Collection, Page, Pager, ReadPages, Set, Type};
use crate::command::parse::args::{Args, is_keyword};
use crate::command::parse::elements::{
    HANDLE_BYTES, Operator, bulks, bytes_to_combine, count, parse_counted_keys,
};
use crate::command::state::LargeResult;
use crate::command::{Reply, State, Stop, parse_integer};
use trilith_store::abort::Abort;
use trilith_store::sorted::{sort_cold_by_key, sort_long};

pub(crate) fn parse_keys<'a>(args: &mut Args<'a>) -> Result<&'a [Bytes], Reply> {
    Ok(args.rest_ref())
}

pub(crate) fn sinter(keys: &[Bytes], state: &mut State<'_>) -> Result<Reply, Stop> {
    let members = combine(Operator::Intersection, keys, state)?;
    Ok(Reply::Set(bulks(members)))
}

pub(crate) fn sunion(keys: &[Bytes], state: &mut State<'_>) -> Result<Reply, Stop> {
    Ok(Reply::Set(bulks(combine(Operator::Union, keys, state)?)))
}

pub(crate) fn sdiff(keys: &[Bytes], state: &mut State<'_>) -> Result<Reply, Stop> {
    let members = combine(Operator::Difference, keys, state)?;
    Ok(Reply::Set(bulks(members)))
}

pub(crate) fn sinterstore(
    (to, keys): (&Bytes, &[Bytes]),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    store(to, Operator::Intersection, keys, state)
}

pub(crate) fn sunionstore(
    (to, keys): (&Bytes, &[Bytes]),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    store(to, Operator::Union, keys, state)
}

pub(crate) fn sdiffstore(
    (to, keys): (&Bytes, &[Bytes]),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    store(to, Operator::Difference, keys, state)
}

/// Parses the keys and the optional limit.
pub(crate) fn parse_sintercard<'a>(
    args: &mut Args<'a>,
) -> Result<(&'a [Bytes], Option<usize>), Reply> {
    const TOO_MANY: Reply = Reply::error("ERR Number of keys can't be greater than number of args");
    let keys = parse_counted_keys(args)?.ok_or(TOO_MANY)?;
    let mut limit = 0;
    while let Some(arg) = args.next_ref() {
        if !is_keyword(arg, "limit") || args.len() == 0 {
            return Err(Reply::SYNTAX);
        }
        limit = args.integer_at_least(0, "ERR LIMIT can't be negative")?;
    }
    Ok((keys, limit.try_into().ok().filter(|&limit| limit > 0)))
}

pub(crate) fn sintercard(
    (keys, limit): (&[Bytes], Option<usize>),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let Some(limit) = limit else {
        let members = combine(Operator::Intersection, keys, state)?;
        return Ok(count(members.len() as u64));
    };
    let sets = open(Operator::Intersection, keys, state)?;
    // The batch size doubles, so that cache misses restart the command only a logarithmic number of times.
    let (mut cursor, mut batch, mut found) = (0, limit, 0);
    loop {
        let (next, members) = sets[0].scan(state, cursor, batch)?;
        found += filter(members, Membership::InAll, &sets[1..], state)?.len();
        if next == 0 || found >= limit {
            return Ok(count(found.min(limit) as u64));
        }
        (cursor, batch) = (next, batch.saturating_mul(2));
    }
}

fn combine(operator: Operator, keys: &[Bytes], state: &mut State<'_>) -> Result<Vec<Bytes>, Stop> {
    let sets = open(operator, keys, state)?;
    Ok(evaluate(operator, sets, state)?)
}

fn evaluate(operator: Operator, sets: Vec<Set>, state: &State<'_>) -> Result<Vec<Bytes>, Abort> {
    match operator {
        Operator::Intersection => filter(sets[0].all(state)?, Membership::InAll, &sets[1..], state),
        Operator::Difference => difference(sets, state),
        Operator::Union => union(&sets, state),
    }
}

fn difference(sets: Vec<Set>, state: &State<'_>) -> Result<Vec<Bytes>, Abort> {
    let members = sets[0].all(state)?;
    // Reading a set costs its own size; looking members up in it costs the size of the first set.
    let (smaller, larger): (Vec<_>, Vec<_>) = sets
        .into_iter()
        .skip(1)
        .partition(|set| set.len() < members.len() as u64);
    let excluded = members_of(&smaller, state)?;
    let mut members = filter(members, Membership::InNone, &larger, state)?;
    members.retain(|member| !excluded.contains(member));
    Ok(members)
}

fn union(sets: &[Set], state: &State<'_>) -> Result<Vec<Bytes>, Abort> {
    let members = members_of(sets, state)?.into_iter();
    // Redis returns a small union of integers in numeric order.
    let mut members = Vec::from_iter(members.map(|member| (parse_integer(&member), member)));
    sort_long(&mut members, |(a, _), (b, _)| a.cmp(b));
    Ok(members.into_iter().map(|(_, member)| member).collect())
}

/// Opens the set of the first key, and the sets of the other keys without duplicates. The arity guarantees at least one
/// key.
fn open(operator: Operator, keys: &[Bytes], state: &mut State<'_>) -> Result<Vec<Set>, Stop> {
    state.hint_keys(keys.iter());
    state.reserve(keys.len() * HANDLE_BYTES)?;
    let (mut sets, mut others) = (Vec::new(), BTreeSet::new());
    for key in keys {
        // A repeated key is still opened, because opening draws a random number on which the stored result depends.
        let set = state.open::<Set>(key)?.into_inner();
        if sets.is_empty() || others.insert(key) {
            sets.push(set);
        }
    }
    if operator == Operator::Intersection {
        sort_cold_by_key(&mut sets, Set::len);
    }
    Ok(sets)
}

fn members_of(sets: &[Set], chunks: &dyn Chunks) -> Result<BTreeSet<Bytes>, Abort> {
    let mut members = BTreeSet::new();
    for set in sets {
        members.extend(set.all(chunks)?);
    }
    Ok(members)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Membership {
    InAll,
    InNone,
}

/// Keeps the members that are in all of the sets, or in none of them.
fn filter(
    mut members: Vec<Bytes>,
    membership: Membership,
    sets: &[Set],
    chunks: &dyn Chunks,
) -> Result<Vec<Bytes>, Abort> {
    for set in sets {
        set.prefetch(chunks, &members)?;
        for member in std::mem::take(&mut members) {
            if set.contains(chunks, &member)? == (membership == Membership::InAll) {
                members.push(member);
            }
        }
    }
    Ok(members)
}

/// Pages through the members of the first `scanned` sets, filtered by the remaining sets.
fn pages_of(operator: Operator, sets: Vec<Set>, scanned: usize) -> impl ReadPages {
    let membership = match operator {
        Operator::Difference => Membership::InNone,
        _ => Membership::InAll,
    };
    let (mut index, mut pager) = (0, Pager::default());
    move |chunks: &dyn Chunks| {
        let Some(set) = sets[..scanned].get(index) else {
            return Ok(None);
        };
        let mut next = pager;
        let page = set.page(chunks, &mut next)?;
        let next = match page.is_empty() {
            true => (index + 1, Pager::default()),
            false => (index, next),
        };
        let kept = filter(page, membership, &sets[scanned..], chunks)?;
        (index, pager) = next;
        Ok(Some(Page::Elements(Piece::Set(kept))))
    }
}

fn store(
    key: &Bytes,
    operator: Operator,
    keys: &[Bytes],
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let sets = open(operator, keys, state)?;
    let scanned = match operator {
        Operator::Union => sets.len(),
        _ => 1,
    };
    let bytes = bytes_to_combine(sets.iter().map(|set| (set.len(), set.bytes())), scanned);
    if let Some(sources) = state.large_sources(bytes, keys)? {
        let computed = LargeResult {
            kind: Type::Set,
            parameters: (),
            pages: pages_of(operator, sets, scanned),
            merge: Some(|first, _| first),
        };
        return state.store_computed(key, 0, sources, computed).map(count);
    }
    let members = evaluate(operator, sets, state)?;
    let mut set = state.create::<Set>(key);
    for member in &members {
        set.insert(state, member)?;
    }
    state.save(set)?;
    Ok(count(members.len() as u64))
}
