//! Intersections, unions and differences of sets. An absent key is an empty set.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::collection::{Collection, Nodes, Set};
use crate::command::args::{Args, is};
use crate::command::elements::{HANDLE_BYTES, NO_KEYS, bulks, count};
use crate::command::{Reply, State, Stop, parse_integer};
use trilith_store::halt::Halt;

pub(in crate::command) fn read_keys<'a>(args: &mut Args<'a>) -> Result<&'a [Bytes], Reply> {
    Ok(args.words())
}

pub(in crate::command) fn sinter(keys: &[Bytes], state: &mut State<'_>) -> Result<Reply, Stop> {
    Ok(Reply::Set(bulks(intersection(keys, state)?)))
}

pub(in crate::command) fn sunion(keys: &[Bytes], state: &mut State<'_>) -> Result<Reply, Stop> {
    Ok(Reply::Set(bulks(union(keys, state)?)))
}

pub(in crate::command) fn sdiff(keys: &[Bytes], state: &mut State<'_>) -> Result<Reply, Stop> {
    Ok(Reply::Set(bulks(difference(keys, state)?)))
}

pub(in crate::command) fn sinterstore(
    (to, keys): (&Bytes, &[Bytes]),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    store(to, &intersection(keys, state)?, state)
}

pub(in crate::command) fn sunionstore(
    (to, keys): (&Bytes, &[Bytes]),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    store(to, &union(keys, state)?, state)
}

pub(in crate::command) fn sdiffstore(
    (to, keys): (&Bytes, &[Bytes]),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    store(to, &difference(keys, state)?, state)
}

/// Reads the keys, and the limit if there is one.
pub(in crate::command) fn read_sintercard<'a>(
    args: &mut Args<'a>,
) -> Result<(&'a [Bytes], Option<usize>), Reply> {
    const TOO_MANY: Reply = Reply::error("ERR Number of keys can't be greater than number of args");
    let keys = args.at_least(1, NO_KEYS)?.try_into().unwrap_or(usize::MAX);
    let keys = args.next_words(keys).ok_or(TOO_MANY)?;
    let mut limit = 0;
    while let Some(word) = args.next_word() {
        if !is(word, "limit") || args.len() == 0 {
            return Err(Reply::SYNTAX);
        }
        limit = args.at_least(0, "ERR LIMIT can't be negative")?;
    }
    Ok((keys, limit.try_into().ok().filter(|&limit| limit > 0)))
}

pub(in crate::command) fn sintercard(
    (keys, limit): (&[Bytes], Option<usize>),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let Some(limit) = limit else {
        return Ok(count(intersection(keys, state)?.len() as u64));
    };
    let sets = open_smallest_first(keys, state)?;
    // The batches double, so that a cold set restarts the command only a logarithmic number of times.
    let (mut cursor, mut batch, mut found) = (0, limit, 0);
    loop {
        let (next, members) = sets[0].scan(state, cursor, batch)?;
        found += filter(members, Keep::InAll, &sets[1..], state)?.len();
        if next == 0 || found >= limit {
            return Ok(count(found.min(limit) as u64));
        }
        (cursor, batch) = (next, batch.saturating_mul(2));
    }
}

fn intersection(keys: &[Bytes], state: &mut State<'_>) -> Result<Vec<Bytes>, Stop> {
    let sets = open_smallest_first(keys, state)?;
    Ok(filter(sets[0].all(state)?, Keep::InAll, &sets[1..], state)?)
}

fn difference(keys: &[Bytes], state: &mut State<'_>) -> Result<Vec<Bytes>, Stop> {
    let sets = open(keys, state)?;
    let members = sets[0].all(state)?;
    // Reading a set costs its size, and searching it costs the size of the first one.
    let (smaller, larger): (Vec<_>, Vec<_>) = sets
        .into_iter()
        .skip(1)
        .partition(|set| set.len() < members.len() as u64);
    let excluded = members_of(&smaller, state)?;
    let mut members = filter(members, Keep::InNone, &larger, state)?;
    members.retain(|member| !excluded.contains(member));
    Ok(members)
}

fn union(keys: &[Bytes], state: &mut State<'_>) -> Result<Vec<Bytes>, Stop> {
    let sets = open(keys, state)?;
    let mut members = Vec::from_iter(members_of(&sets, state)?);
    // Redis answers a small union of integers in numeric order.
    members.sort_by_cached_key(|member| parse_integer(member));
    Ok(members)
}

/// The set of the first key, and those of the distinct others. The arity guarantees at least one.
fn open(keys: &[Bytes], state: &mut State<'_>) -> Result<Vec<Set>, Stop> {
    state.reserve(keys.len() * HANDLE_BYTES)?;
    let (mut sets, mut others) = (Vec::new(), BTreeSet::new());
    for key in keys {
        // A repeated key is opened all the same: that draws a random number, on which the stored result depends.
        let set = state.open::<Set>(key)?.into_inner();
        if sets.is_empty() || others.insert(key) {
            sets.push(set);
        }
    }
    Ok(sets)
}

fn open_smallest_first(keys: &[Bytes], state: &mut State<'_>) -> Result<Vec<Set>, Stop> {
    let mut sets = open(keys, state)?;
    sets.sort_by_key(Set::len);
    Ok(sets)
}

fn members_of(sets: &[Set], nodes: &dyn Nodes) -> Result<BTreeSet<Bytes>, Halt> {
    let mut members = BTreeSet::new();
    for set in sets {
        members.extend(set.all(nodes)?);
    }
    Ok(members)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Keep {
    InAll,
    InNone,
}

/// Those of `members` that are in all of the sets, or in none.
fn filter(
    mut members: Vec<Bytes>,
    keep: Keep,
    sets: &[Set],
    nodes: &dyn Nodes,
) -> Result<Vec<Bytes>, Halt> {
    for set in sets {
        set.prefetch(nodes, &members)?;
        for member in std::mem::take(&mut members) {
            if set.contains(nodes, &member)? == (keep == Keep::InAll) {
                members.push(member);
            }
        }
    }
    Ok(members)
}

fn store(key: &Bytes, members: &[Bytes], state: &mut State<'_>) -> Result<Reply, Stop> {
    let mut set = state.create::<Set>(key);
    for member in members {
        set.insert(state, member)?;
    }
    state.save(set)?;
    Ok(count(members.len() as u64))
}
