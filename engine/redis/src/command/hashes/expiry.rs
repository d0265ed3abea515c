//! The hash field expiry commands, such as HEXPIRE, HTTL and HSETEX.

use bytes::Bytes;
use trilith_store::abort::Abort;

use super::field_args::{DeferredParse, FieldArgs};
use crate::collection::{Collection, Hash};
use crate::command::keyspace::events::DELETED;
use crate::command::parse::args::Args;
use crate::command::parse::elements::count;
use crate::command::{Condition, EventKind, Expiry, Reply, State, Stop};

const NO_FIELD: Reply = Reply::Int(-2);
const NO_DEADLINE: Reply = Reply::Int(-1);
const CONDITION_NOT_MET: Reply = Reply::Int(0);
const CHANGED: Reply = Reply::Int(1);
const REMOVED: Reply = Reply::Int(2);

const HSET: EventKind = ('h', "hset");
const HDEL: EventKind = ('h', "hdel");
const HEXPIRE: EventKind = ('h', "hexpire");
const HPERSIST: EventKind = ('h', "hpersist");

/// Sets the fields' deadline, or removes the fields if it has passed. Returns the event and the result for each field.
fn expire(
    hash: &mut Hash,
    args: &FieldArgs<'_>,
    deadline_ms: u64,
    state: &mut State<'_>,
) -> Result<(EventKind, Vec<Reply>), Abort> {
    let (has_passed, mut results) = (deadline_ms <= state.now_ms(), Vec::new());
    let mut accepts = |old_deadline: Option<u64>| {
        let is_met = old_deadline.map(|old_ms| args.condition.allows(old_ms, deadline_ms));
        results.push(match is_met {
            None => NO_FIELD,
            Some(false) => CONDITION_NOT_MET,
            Some(true) if has_passed => REMOVED,
            Some(true) => CHANGED,
        });
        is_met == Some(true)
    };
    if !has_passed {
        hash.set_deadlines(state, args.fields(), deadline_ms, accepts)?;
        return Ok((HEXPIRE, results));
    }
    for field in args.fields() {
        if accepts(hash.deadline(state, field)?) {
            hash.remove(state, field)?;
            state.count_expired_fields(1);
        }
    }
    Ok((HDEL, results))
}

pub(crate) fn hexpire(
    (key, mut args): (&Bytes, Args<'_>),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let mut hash = state.open::<Hash>(key)?;
    let args = FieldArgs::parse_hexpire(&mut args, state.now_ms())?;
    let deadline_ms = args.deadline(state.now_ms())?.ok_or(Reply::SYNTAX)?;
    hash.prefetch_writes(state, args.fields())?;
    let (event, results) = expire(&mut hash, &args, deadline_ms, state)?;
    state.save_as(hash, &[event])?;
    Ok(Reply::Array(results))
}

pub(crate) fn hpersist(
    (key, fields): DeferredParse<'_, &[Bytes]>,
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let (mut hash, fields) = (state.open::<Hash>(key)?, fields?);
    hash.prefetch_writes(state, fields)?;
    let mut results = Vec::with_capacity(fields.len());
    hash.set_deadlines(state, fields.iter(), 0, |old_deadline| {
        results.push(deadline_reply(old_deadline, |_| CHANGED));
        old_deadline > Some(0)
    })?;
    state.save_as(hash, &[HPERSIST])?;
    Ok(Reply::Array(results))
}

fn deadline_reply(deadline: Option<u64>, reply: impl FnOnce(u64) -> Reply) -> Reply {
    match deadline {
        None => NO_FIELD,
        Some(0) => NO_DEADLINE,
        Some(deadline_ms) => reply(deadline_ms),
    }
}

pub(crate) fn httl<const UNIT_MS: u64>(
    args: DeferredParse<'_, &[Bytes]>,
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    deadlines(args, state.now_ms(), UNIT_MS, state)
}

pub(crate) fn hexpiretime<const UNIT_MS: u64>(
    args: DeferredParse<'_, &[Bytes]>,
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    deadlines(args, 0, UNIT_MS, state)
}

fn deadlines(
    (key, fields): DeferredParse<'_, &[Bytes]>,
    since_ms: u64,
    unit_ms: u64,
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let hash = state.open_fields(key, fields.as_deref().unwrap_or_default())?;
    let fields = fields?;
    let mut results = Vec::with_capacity(fields.len());
    for field in fields {
        let in_units = |deadline_ms: u64| count((deadline_ms - since_ms).div_ceil(unit_ms));
        results.push(deadline_reply(hash.deadline(state, field)?, in_units));
    }
    Ok(Reply::Array(results))
}

pub(crate) fn hgetdel(
    (key, fields): DeferredParse<'_, &[Bytes]>,
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let requested_fields = fields.as_deref().unwrap_or_default().iter();
    let (mut hash, fields) = (state.open_expiring(key, requested_fields)?, fields?);
    let values = get_values(&mut hash, fields, true, state)?;
    state.save_as(hash, &[HDEL])?;
    Ok(values)
}

pub(crate) fn hgetex(
    (key, args): DeferredParse<'_, FieldArgs<'_>>,
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let requested_fields = args.iter().flat_map(FieldArgs::fields);
    let (mut hash, args) = (state.open_expiring(key, requested_fields)?, args?);
    let deadline = args.deadline(state.now_ms())?;
    let has_passed = deadline.is_some_and(|deadline_ms| deadline_ms <= state.now_ms());
    let len = hash.len();
    let values = get_values(&mut hash, args.operands, has_passed, state)?;
    state.count_expired_fields(len - hash.len());
    if let Some(deadline_ms) = deadline {
        let (event, _) = expire(&mut hash, &args, deadline_ms, state)?;
        state.save_as(hash, &[event])?;
    } else if args.expiry.is_some() {
        hash.set_deadlines(state, args.fields(), 0, |old_ms| old_ms > Some(0))?;
        state.save_as(hash, &[HPERSIST])?;
    }
    Ok(values)
}

fn get_values(
    hash: &mut Hash,
    fields: &[Bytes],
    should_remove: bool,
    state: &State<'_>,
) -> Result<Reply, Abort> {
    hash.prefetch_writes(state, fields)?;
    let mut values = Vec::with_capacity(fields.len());
    for field in fields {
        values.push(hash.get(state, field)?.map_or(Reply::Null, Reply::Bulk));
        if should_remove {
            hash.remove(state, field)?;
        }
    }
    Ok(Reply::Array(values))
}

pub(crate) fn hsetex(
    (key, args): (&Bytes, FieldArgs<'_>),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let is_conditional = args.field_condition != Condition::Always;
    let deadline = args.deadline(state.now_ms())?;
    let mut hash = match is_conditional {
        true => state.open_expiring(key, args.fields())?,
        false => state.open_overwriting(key, args.fields())?,
    };
    hash.prefetch_writes(state, args.fields())?;
    for field in args.fields().filter(|_| is_conditional) {
        if hash.contains(state, field)? != (args.field_condition == Condition::Present) {
            return Ok(CONDITION_NOT_MET);
        }
    }
    for [field, value] in args.operands.as_chunks().0 {
        match args.expiry {
            Some(Expiry::Keep) => hash.update(state, field, value)?,
            _ => _ = hash.insert(state, field, value)?,
        }
    }
    let mut events = vec![HSET];
    if let Some(deadline_ms) = deadline {
        events.push(expire(&mut hash, &args, deadline_ms, state)?.0);
    }
    if hash.exists() || !hash.is_empty() {
        state.save_as(hash, &events)?;
    } else {
        // Redis creates the key and removes it again.
        for event in [HSET, HDEL, DELETED] {
            state.notify(key, event, None);
        }
    }
    Ok(CHANGED)
}
