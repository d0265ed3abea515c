//! Removes scattered parts of a stream: in place if that fits the quota, and otherwise by rebuilding it without them.

use std::ops::Range;

use bytes::Bytes;

use super::delete::ReferencePolicy;
use crate::archive::rdb::stream::Piece;
use crate::collection::stream::{Consumer, Group, Id};
use crate::collection::{Chunks, Collection, Stream};
use crate::command::state::OpenCollection;
use crate::command::{State, Stop};
use trilith_store::abort::Abort;
use trilith_store::sorted::sort_cold;

/// Removes entries, and returns how many existed.
pub(super) fn entries(
    (key, stream): (&Bytes, OpenCollection<'_, Stream>),
    mut ids: Vec<Id>,
    state: &mut State<'_>,
) -> Result<u64, Stop> {
    let in_place = |stream: &mut Stream, chunks: &dyn Chunks| {
        stream.prefetch(chunks, &ids)?;
        ids.iter()
            .map(|&id| stream.remove(chunks, id).map(u64::from))
            .sum()
    };
    if let Some(removed) = state.try_in_place(stream, in_place)? {
        return Ok(removed);
    }
    sort_cold(&mut ids, Ord::cmp);
    let parameters = ids.clone();
    let (mut max_deleted_id, mut has_entries) = (Id::MIN, false);
    let edit = Box::new(move |piece: &mut Piece| {
        match piece {
            Piece::Entries(entries) => {
                for entry in entries.extract_if(.., |entry| ids.binary_search(&entry.id).is_ok()) {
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
    });
    state.rebuild_stream(key, &[('t', "xdel")], &parameters, &entry_count, edit)
}

/// Trims ascending rank ranges, and returns the number of entries removed.
pub(super) fn trim_in_place(
    stream: &mut Stream,
    runs: &[Range<u64>],
    references: ReferencePolicy,
    chunks: &dyn Chunks,
) -> Result<u64, Abort> {
    if let (ReferencePolicy::Delete, [front]) = (references, runs) {
        stream.acknowledge_front(chunks, front.end)?;
    }
    stream.trim_ranges(chunks, runs)?;
    Ok(runs.iter().map(|run| run.end - run.start).sum())
}

/// Trims in place, or by rebuilding the stream. With DELREF, a rebuild also drops references to previously deleted entries
/// within the trimmed span.
pub(super) fn trim(
    (key, stream): (&Bytes, OpenCollection<'_, Stream>),
    runs: Vec<Range<u64>>,
    references: ReferencePolicy,
    state: &mut State<'_>,
) -> Result<u64, Stop> {
    let in_place =
        |stream: &mut Stream, chunks: &dyn Chunks| trim_in_place(stream, &runs, references, chunks);
    if let Some(removed) = state.try_in_place(stream, in_place)? {
        return Ok(removed);
    }
    let acknowledged = match (references, &runs[..]) {
        (ReferencePolicy::Delete, [front]) => {
            Some(state.open::<Stream>(key)?.span(state, front.clone())?)
        }
        _ => None,
    };
    let parameters = (runs.clone(), acknowledged.clone());
    let (mut rank, mut has_entries) = (0, false);
    let edit = Box::new(move |piece: &mut Piece| {
        match (piece, &acknowledged) {
            (Piece::Entries(entries), _) => {
                entries.retain(|_| {
                    let next = runs.get(runs.partition_point(|run| run.end <= rank));
                    let keep = next.is_none_or(|run| rank < run.start);
                    rank += 1;
                    keep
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
    });
    state.rebuild_stream(key, &[('t', "xtrim")], &parameters, &entry_count, edit)
}

/// Removes pending entries of a group, and returns how many existed.
pub(super) fn pending(
    (key, stream): (&Bytes, OpenCollection<'_, Stream>),
    mut group: Group,
    mut ids: Vec<Id>,
    state: &mut State<'_>,
) -> Result<u64, Stop> {
    if let Some(removed) = state.try_in_place(stream, |stream, chunks| {
        stream.acknowledge(chunks, &mut group, &ids)
    })? {
        return Ok(removed);
    }
    sort_cold(&mut ids, Ord::cmp);
    let name = group.name.clone();
    let parameters = (&name, ids.clone());
    let edit = Box::new(move |piece: &mut Piece| {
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
    });
    let size = size_of_group(&name, Group::pending_len);
    state.rebuild_stream(key, &[], &parameters, &size, edit)
}

/// Removes a consumer with its pending entries.
pub(super) fn consumer(
    (key, mut stream): (&Bytes, OpenCollection<'_, Stream>),
    mut group: Group,
    consumer: Consumer,
    state: &mut State<'_>,
) -> Result<(), Stop> {
    let events = [('t', "xgroup-delconsumer")];
    let names = (group.name.clone(), consumer.name.clone());
    let removed = state.attempt_removal(&mut *stream, |stream, chunks| {
        stream.remove_consumer(chunks, &mut group, consumer)
    })?;
    if removed.is_some() {
        return state.save_as(stream, &events);
    }
    let parameters = names.clone();
    let keep = move |piece: &mut Piece| match piece {
        Piece::Consumer { group, name, .. } => *group != names.0 || *name != names.1,
        _ => true,
    };
    let size = size_of_group(&group.name, Group::consumers_len);
    state.rebuild_stream(key, &events, &parameters, &size, Box::new(keep))?;
    Ok(())
}

/// Removes a group with its consumers.
pub(super) fn group(
    (key, mut stream): (&Bytes, OpenCollection<'_, Stream>),
    group: Group,
    state: &mut State<'_>,
) -> Result<(), Stop> {
    let (events, removed) = ([('t', "xgroup-destroy")], group.name.clone());
    let in_place = |stream: &mut Stream, chunks: &dyn Chunks| stream.remove_group(chunks, group);
    if state.attempt_removal(&mut *stream, in_place)?.is_some() {
        return state.save_as(stream, &events);
    }
    let parameters = removed.clone();
    let keep = move |piece: &mut Piece| match piece {
        Piece::Group { name, .. } | Piece::Consumer { group: name, .. } => *name != removed,
        _ => true,
    };
    let size = |stream: &Stream, _: &dyn Chunks| Ok(stream.groups_len());
    state.rebuild_stream(key, &events, &parameters, &size, Box::new(keep))?;
    Ok(())
}

fn entry_count(stream: &Stream, _: &dyn Chunks) -> Result<u64, Abort> {
    Ok(stream.len())
}

fn size_of_group(
    name: &Bytes,
    size: fn(&Group) -> u64,
) -> impl Fn(&Stream, &dyn Chunks) -> Result<u64, Abort> {
    move |stream, chunks| Ok(stream.group(chunks, name)?.as_ref().map_or(0, size))
}
