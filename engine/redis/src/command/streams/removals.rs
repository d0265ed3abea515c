//! Removes scattered parts of a stream: in place if that fits the quota, and otherwise by rebuilding it without them.

use std::ops::Range;

use bytes::Bytes;

use super::delete::References;
use crate::archive::rdb::stream::Piece;
use crate::collection::stream::{Consumer, Group, Id};
use crate::collection::{Collection, Nodes, Stream};
use crate::command::state::Open;
use crate::command::{State, Stop};
use trilith_store::abort::Abort;
use trilith_store::sorted::sort_cold;

/// Removes entries. Returns how many were there.
pub(super) fn entries(
    (key, stream): (&Bytes, Open<'_, Stream>),
    mut ids: Vec<Id>,
    state: &mut State<'_>,
) -> Result<u64, Stop> {
    let in_place = |stream: &mut Stream, nodes: &dyn Nodes| {
        stream.prefetch(nodes, &ids)?;
        ids.iter()
            .map(|&id| stream.remove(nodes, id).map(u64::from))
            .sum()
    };
    if let Some(removed) = state.try_in_place(stream, in_place)? {
        return Ok(removed);
    }
    sort_cold(&mut ids, Ord::cmp);
    let (mut max_deleted_id, mut has_entries) = (Id::MIN, false);
    state.rebuild_stream(
        key,
        &[('t', "xdel")],
        &ids.clone(),
        &|stream, _| Ok(stream.len()),
        Box::new(move |piece| {
            match piece {
                Piece::Entries(entries) => {
                    for entry in
                        entries.extract_if(.., |entry| ids.binary_search(&entry.id).is_ok())
                    {
                        max_deleted_id = entry.id;
                    }
                    has_entries |= !entries.is_empty();
                }
                Piece::Counters { counters, is_empty } => {
                    counters.max_deleted_id = counters.max_deleted_id.max(max_deleted_id);
                    *is_empty = !has_entries;
                }
                _ => {}
            }
            true
        }),
    )
}

/// Trims ascending runs of ranks, and returns the number of their entries.
pub(super) fn trim_in_place(
    stream: &mut Stream,
    runs: &[Range<u64>],
    references: References,
    nodes: &dyn Nodes,
) -> Result<u64, Abort> {
    if let (References::Delete, [front]) = (references, runs) {
        stream.acknowledge_front(nodes, front.end)?;
    }
    stream.trim_runs(nodes, runs)?;
    Ok(runs.iter().map(|run| run.end - run.start).sum())
}

/// [`trim_in_place`], or a rebuild. With DELREF, a rebuild also drops references to entries that were deleted from among the
/// trimmed ones earlier.
pub(super) fn trim(
    (key, stream): (&Bytes, Open<'_, Stream>),
    runs: Vec<Range<u64>>,
    references: References,
    state: &mut State<'_>,
) -> Result<u64, Stop> {
    let in_place =
        |stream: &mut Stream, nodes: &dyn Nodes| trim_in_place(stream, &runs, references, nodes);
    if let Some(removed) = state.try_in_place(stream, in_place)? {
        return Ok(removed);
    }
    let acknowledged = match (references, &runs[..]) {
        (References::Delete, [front]) => {
            Some(state.open::<Stream>(key)?.span(state, front.clone())?)
        }
        _ => None,
    };
    let parameters = (runs.clone(), acknowledged.clone());
    let (mut rank, mut has_entries) = (0, false);
    let edit = move |piece: &mut Piece| {
        match (piece, &acknowledged) {
            (Piece::Entries(entries), _) => {
                entries.retain(|_| {
                    let next = runs.get(runs.partition_point(|run| run.end <= rank));
                    let stays = next.is_none_or(|run| rank < run.start);
                    rank += 1;
                    stays
                });
                has_entries |= !entries.is_empty();
            }
            (Piece::Counters { is_empty, .. }, _) => *is_empty = !has_entries,
            (Piece::Consumer { pending, .. }, Some(ids)) => {
                pending.retain(|delivery| !ids.contains(&delivery.id))
            }
            _ => {}
        }
        true
    };
    state.rebuild_stream(
        key,
        &[('t', "xtrim")],
        &parameters,
        &|stream, _| Ok(stream.len()),
        Box::new(edit),
    )
}

/// Removes pending entries of a group. Returns how many were there.
pub(super) fn pending(
    (key, stream): (&Bytes, Open<'_, Stream>),
    mut group: Group,
    mut ids: Vec<Id>,
    state: &mut State<'_>,
) -> Result<u64, Stop> {
    if let Some(removed) = state.try_in_place(stream, |stream, nodes| {
        stream.acknowledge(nodes, &mut group, &ids)
    })? {
        return Ok(removed);
    }
    sort_cold(&mut ids, Ord::cmp);
    let name = group.name.clone();
    state.rebuild_stream(
        key,
        &[],
        &(&name, ids.clone()),
        &size_of_group(&name, Group::pending_len),
        Box::new(move |piece| {
            if let Piece::Consumer {
                group: name,
                pending,
                ..
            } = piece
                && *name == group.name
            {
                pending.retain(|delivery| ids.binary_search(&delivery.id).is_err());
            }
            true
        }),
    )
}

/// Removes a consumer with its pending entries.
pub(super) fn consumer(
    (key, mut stream): (&Bytes, Open<'_, Stream>),
    mut group: Group,
    consumer: Consumer,
    state: &mut State<'_>,
) -> Result<(), Stop> {
    let (events, names) = (
        [('t', "xgroup-delconsumer")],
        (group.name.clone(), consumer.name.clone()),
    );
    if state
        .attempt_removal(&mut *stream, |stream, nodes| {
            stream.remove_consumer(nodes, &mut group, consumer)
        })?
        .is_some()
    {
        return state.save_as(stream, &events);
    }
    let parameters = names.clone();
    let stays = move |piece: &mut Piece| match piece {
        Piece::Consumer { group, name, .. } => *group != names.0 || *name != names.1,
        _ => true,
    };
    state
        .rebuild_stream(
            key,
            &events,
            &parameters,
            &size_of_group(&group.name, Group::consumers_len),
            Box::new(stays),
        )
        .map(drop)
}

/// Removes a group with its consumers.
pub(super) fn group(
    (key, mut stream): (&Bytes, Open<'_, Stream>),
    group: Group,
    state: &mut State<'_>,
) -> Result<(), Stop> {
    let (events, removed) = ([('t', "xgroup-destroy")], group.name.clone());
    if state
        .attempt_removal(&mut *stream, |stream, nodes| {
            stream.remove_group(nodes, group)
        })?
        .is_some()
    {
        return state.save_as(stream, &events);
    }
    let parameters = removed.clone();
    let stays = move |piece: &mut Piece| match piece {
        Piece::Group { name, .. } | Piece::Consumer { group: name, .. } => *name != removed,
        _ => true,
    };
    state
        .rebuild_stream(
            key,
            &events,
            &parameters,
            &|stream, _| Ok(stream.groups_len()),
            Box::new(stays),
        )
        .map(drop)
}

fn size_of_group(
    name: &Bytes,
    size: fn(&Group) -> u64,
) -> impl Fn(&Stream, &dyn Nodes) -> Result<u64, Abort> {
    move |stream, nodes| Ok(stream.group(nodes, name)?.as_ref().map_or(0, size))
}
