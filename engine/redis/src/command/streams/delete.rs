//! XDEL, XDELEX and XACKDEL.

use std::collections::BTreeSet;

use bytes::Bytes;
use trilith_store::sorted::SortedSet;

use super::{ids, removals};
use crate::collection::stream::Id;
use crate::collection::{Collection, Stream};
use crate::command::parse::args::{Args, is_keyword};
use crate::command::parse::elements;
use crate::command::state::{OpenCollection, Stop};
use crate::command::{Reply, State};

/// The replies for each ID.
const NOT_FOUND: Reply = Reply::Int(-1);
const DELETED: Reply = Reply::Int(1);
const STILL_REFERENCED: Reply = Reply::Int(2);

/// How a removal treats the references of consumer groups to an entry.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum ReferencePolicy {
    /// KEEPREF: the entry stays pending.
    #[default]
    Keep,
    /// DELREF: the entry is acknowledged in every group.
    Delete,
    /// ACKED: the entry is removed only if every group has read and acknowledged it.
    Acknowledged,
}

impl ReferencePolicy {
    pub(super) fn parse(arg: &[u8]) -> Option<Self> {
        match arg {
            _ if is_keyword(arg, "keepref") => Some(Self::Keep),
            _ if is_keyword(arg, "delref") => Some(Self::Delete),
            _ if is_keyword(arg, "acked") => Some(Self::Acknowledged),
            _ => None,
        }
    }

    /// Applies the policy before entries are removed. Returns the IDs that are still referenced and must be kept.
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
                return Ok(stream.filter_referenced(state, &groups, ids)?);
            }
        }
        Ok(BTreeSet::new())
    }
}

pub(crate) fn xdel(
    (key, id_args): (&Bytes, &[Bytes]),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let stream = state.open::<Stream>(key)?;
    if !stream.exists() {
        return Ok(Reply::Int(0));
    }
    removals::entries((key, stream), ids::parse_all(id_args)?, state).map(elements::count)
}

/// Parses `[KEEPREF | DELREF | ACKED] IDS numids id...`, in any order.
fn parse_options(raw_args: &[Bytes]) -> Result<(ReferencePolicy, &[Bytes]), Reply> {
    let mut args = Args::shared("xdelex", raw_args);
    let (mut policy, mut ids) = (None, None);
    while let Some(arg) = args.next_ref() {
        if is_keyword(arg, "ids") && args.len() > 0 {
            let count = args.integer_at_least(1, "ERR Number of IDs must be a positive integer")?;
            let id_args = args.next_refs(count.try_into().unwrap_or(usize::MAX));
            ids = Some(id_args.ok_or(Reply::error(
                "ERR The `numids` parameter must match the number of arguments",
            ))?);
        } else if policy.is_none() {
            policy = Some(ReferencePolicy::parse(arg).ok_or(Reply::SYNTAX)?);
        } else {
            return Err(Reply::SYNTAX);
        }
    }
    Ok((policy.unwrap_or_default(), ids.ok_or(Reply::SYNTAX)?))
}

pub(crate) fn xdelex(
    (key, raw_args): (&Bytes, &[Bytes]),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let mut stream = state.open::<Stream>(key)?;
    let (policy, id_args) = parse_options(raw_args)?;
    if !stream.exists() {
        return Ok(Reply::Array(vec![NOT_FOUND; id_args.len()]));
    }
    let (ids, old_len) = (ids::parse_all(id_args)?, stream.len());
    let referenced = policy.release(&mut stream, &ids, state)?;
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

pub(crate) fn xackdel(
    (key, group, raw_args): (&Bytes, &Bytes, &[Bytes]),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let mut stream = state.open::<Stream>(key)?;
    let (policy, id_args) = parse_options(raw_args)?;
    let Some(mut group) = stream.group(state, group)? else {
        return Ok(Reply::Array(vec![NOT_FOUND; id_args.len()]));
    };
    let (ids, old_len) = (ids::parse_all(id_args)?, stream.len());
    let pending = stream.find_pending(state, &group, &ids)?;
    let pending: Vec<Id> = pending.iter().map(|pending| pending.delivery.id).collect();
    stream.acknowledge(state, &mut group, &pending)?;
    let referenced = policy.release(&mut stream, &pending, state)?;
    let (pending, mut seen) = (SortedSet::from_vec(pending), BTreeSet::new());
    let mut replies = Vec::new();
    for id in ids {
        replies.push(if !pending.contains(&id) || !seen.insert(id) {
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

/// Saves the stream, without a keyspace event if only its pending entries have changed.
fn save(
    stream: OpenCollection<'_, Stream>,
    old_len: u64,
    state: &mut State<'_>,
) -> Result<(), Stop> {
    match stream.len() < old_len {
        true => state.save(stream),
        false => state.save_as(stream, &[]),
    }
}
