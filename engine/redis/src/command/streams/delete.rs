//! XDEL, XDELEX and XACKDEL.

use std::collections::BTreeSet;

use bytes::Bytes;
use trilith_store::sorted::SortedSet;

use super::super::args::{Args, is};
use super::super::state::{Open, Stop};
use super::super::{Reply, State, elements};
use super::{ids, removals};
use crate::collection::stream::Id;
use crate::collection::{Collection, Stream};

/// The replies for one ID.
const NOT_FOUND: Reply = Reply::Int(-1);
const DELETED: Reply = Reply::Int(1);
const STILL_REFERENCED: Reply = Reply::Int(2);

/// How a removal treats the references of consumer groups to an entry.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum References {
    /// KEEPREF: the entry stays pending.
    #[default]
    Keep,
    /// DELREF: it is acknowledged in every group.
    Delete,
    /// ACKED: it is removed only if every group has read and acknowledged it.
    Acknowledged,
}

impl References {
    pub(super) fn parse(word: &[u8]) -> Option<Self> {
        let options = [
            ("keepref", Self::Keep),
            ("delref", Self::Delete),
            ("acked", Self::Acknowledged),
        ];
        options
            .into_iter()
            .find_map(|(name, option)| is(word, name).then_some(option))
    }

    /// Prepares the removal of these entries, and returns those that have to stay.
    fn release(
        self,
        stream: &mut Stream,
        ids: &[Id],
        state: &State<'_>,
    ) -> Result<BTreeSet<Id>, Stop> {
        stream.prefetch(state, ids)?;
        match self {
            Self::Keep => {}
            Self::Delete => {
                for mut group in stream.groups(state, 0..u64::MAX)? {
                    stream.acknowledge(state, &mut group, ids)?;
                }
            }
            Self::Acknowledged => {
                let groups = stream.groups(state, 0..u64::MAX)?;
                return Ok(stream.referenced_among(state, &groups, ids)?);
            }
        }
        Ok(BTreeSet::new())
    }
}

pub(in crate::command) fn xdel(
    (key, words): (&Bytes, &[Bytes]),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let stream = state.open::<Stream>(key)?;
    if !stream.exists() {
        return Ok(Reply::Int(0));
    }
    removals::entries((key, stream), ids::all_exact(words)?, state).map(elements::count)
}

/// `[KEEPREF | DELREF | ACKED] IDS numids id...`, in any order.
fn read_options(words: &[Bytes]) -> Result<(References, &[Bytes]), Reply> {
    let mut args = Args::shared("xdelex", words);
    let (mut references, mut ids) = (None, None);
    while let Some(word) = args.next_word() {
        if is(word, "ids") && args.len() > 0 {
            let count = args.at_least(1, "ERR Number of IDs must be a positive integer")?;
            let words = args.next_words(count.try_into().unwrap_or(usize::MAX));
            ids = Some(words.ok_or(Reply::error(
                "ERR The `numids` parameter must match the number of arguments",
            ))?);
        } else if references
            .replace(References::parse(word).ok_or(Reply::SYNTAX)?)
            .is_some()
        {
            return Err(Reply::SYNTAX);
        }
    }
    Ok((references.unwrap_or_default(), ids.ok_or(Reply::SYNTAX)?))
}

pub(in crate::command) fn xdelex(
    (key, words): (&Bytes, &[Bytes]),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let mut stream = state.open::<Stream>(key)?;
    let (references, words) = read_options(words)?;
    if !stream.exists() {
        return Ok(Reply::Array(vec![NOT_FOUND; words.len()]));
    }
    let (ids, old_len) = (ids::all_exact(words)?, stream.len());
    let referenced = references.release(&mut stream, &ids, state)?;
    let mut replies = Vec::new();
    for id in ids {
        replies.push(if referenced.contains(&id) {
            STILL_REFERENCED
        } else if stream.remove(state, id)? {
            DELETED
        } else {
            NOT_FOUND
        });
    }
    save(stream, old_len, state)?;
    Ok(Reply::Array(replies))
}

pub(in crate::command) fn xackdel(
    (key, group, words): (&Bytes, &Bytes, &[Bytes]),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let mut stream = state.open::<Stream>(key)?;
    let (references, words) = read_options(words)?;
    let Some(mut group) = stream.group(state, group)? else {
        return Ok(Reply::Array(vec![NOT_FOUND; words.len()]));
    };
    let (ids, old_len) = (ids::all_exact(words)?, stream.len());
    let pending = stream.pending_among(state, &group, &ids)?;
    let pending: Vec<Id> = pending.iter().map(|pending| pending.delivery.id).collect();
    stream.acknowledge(state, &mut group, &pending)?;
    let referenced = references.release(&mut stream, &pending, state)?;
    let (pending, mut answered) = (SortedSet::from_vec(pending), BTreeSet::new());
    let mut replies = Vec::new();
    for id in ids {
        replies.push(if !pending.contains(&id) || !answered.insert(id) {
            NOT_FOUND
        } else if referenced.contains(&id) {
            STILL_REFERENCED
        } else {
            stream.remove(state, id)?;
            DELETED
        });
    }
    save(stream, old_len, state)?;
    Ok(Reply::Array(replies))
}

/// A change of pending entries alone has no keyspace event.
fn save(stream: Open<'_, Stream>, old_len: u64, state: &mut State<'_>) -> Result<(), Stop> {
    match stream.len() < old_len {
        true => state.save(stream),
        false => state.save_as(stream, &[]),
    }
}
