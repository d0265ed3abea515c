//! XADD and XSETID: the commands that change a stream's last ID.

use bytes::Bytes;

use super::ids::{self, NewId};
use super::trim::Trim;
use super::{id_reply, open_existing};
use crate::collection::stream::{Counters, Id};
use crate::collection::{Collection, End, Stream};
use crate::command::parse::args::{Args, is_keyword};
use crate::command::{Reply, State, Stop};

pub(crate) struct AddArgs<'a> {
    key: &'a Bytes,
    may_create: bool,
    trim: Trim,
    id: NewId,
    fields: &'a [Bytes],
}

pub(crate) fn parse_xadd<'a>(args: &mut Args<'a>) -> Result<AddArgs<'a>, Reply> {
    let key = args.take_ref();
    let (mut may_create, mut trim, mut id) = (true, Trim::default(), NewId::Automatic);
    while let Some(arg) = args.next_ref() {
        if is_keyword(arg, "nomkstream") {
            may_create = false;
        } else if !trim.parse_option(arg, args)? {
            id = NewId::parse(arg)?;
            break;
        }
    }
    trim.check()?;
    let fields = args.rest_ref();
    if fields.is_empty() || !fields.len().is_multiple_of(2) {
        return Err(Reply::wrong_arity(args.command()));
    }
    if id == NewId::Exact(Id::MIN) {
        return Err(Reply::error(
            "ERR The ID specified in XADD must be greater than 0-0",
        ));
    }
    Ok(AddArgs {
        key,
        may_create,
        trim,
        id,
        fields,
    })
}

pub(crate) fn xadd(add: AddArgs<'_>, state: &mut State<'_>) -> Result<Reply, Stop> {
    let mut stream = state.open::<Stream>(add.key)?;
    if !stream.exists() && !add.may_create {
        return Ok(Reply::Null);
    }
    let id = add.id.resolve(stream.counters().last_id, state.now_ms())?;
    stream.append(state, id, add.fields)?;
    match add.trim.after_append(&mut stream, add.fields, state)? {
        0 => state.save(stream)?,
        _ => state.save_as(stream, &[('t', "xadd"), ('t', "xtrim")])?,
    }
    Ok(id_reply(id))
}

pub(crate) struct SetIdArgs<'a> {
    key: &'a Bytes,
    last_id: Id,
    entries_added: Option<i64>,
    max_deleted_id: Option<Id>,
    /// Whether MAXDELETEDID is repeated, as in an AOF or an import: see `archive::rdb::stream::commands`.
    is_restore: bool,
}

pub(crate) fn parse_xsetid<'a>(args: &mut Args<'a>) -> Result<SetIdArgs<'a>, Reply> {
    let (key, last_id) = (args.take_ref(), ids::parse_exact(args.take_ref())?);
    let (mut entries_added, mut max_deleted_id, mut repeats) = (None, None, 0);
    while let Some(arg) = args.next_ref() {
        if is_keyword(arg, "entriesadded") {
            let count = args.option_integer()?;
            if count < 0 {
                return Err(Reply::error("ERR entries_added must be positive"));
            }
            entries_added = Some(count);
        } else if is_keyword(arg, "maxdeletedid") && args.len() > 0 {
            let id = ids::parse_exact(args.take_ref())?;
            if last_id < id {
                return Err(Reply::error(
                    "ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id",
                ));
            }
            max_deleted_id = (id != Id::MIN || max_deleted_id.is_some()).then_some(id);
            repeats += 1;
        } else {
            return Err(Reply::SYNTAX);
        }
    }
    Ok(SetIdArgs {
        key,
        last_id,
        entries_added,
        max_deleted_id,
        is_restore: repeats > 1,
    })
}

pub(crate) fn xsetid(args: SetIdArgs<'_>, state: &mut State<'_>) -> Result<Reply, Stop> {
    let mut stream = open_existing(args.key, state)?;
    let (old, is_legacy) = (stream.counters(), stream.is_legacy());
    if args.last_id < old.max_deleted_id && !args.is_restore && !is_legacy {
        return Ok(Reply::error(
            "ERR The ID specified in XSETID is smaller than current max_deleted_entry_id",
        ));
    }
    let last = stream.end_entry(state, End::Back)?;
    if last.is_some_and(|entry| args.last_id < entry.id) {
        return Ok(Reply::error(
            "ERR The ID specified in XSETID is smaller than the target stream top item",
        ));
    }
    let entries_added = args.entries_added.unwrap_or(old.entries_added);
    if entries_added.unsigned_abs() < stream.len() {
        return Ok(Reply::error(
            "ERR The entries_added specified in XSETID is smaller than the target stream length",
        ));
    }
    let max_deleted_id = args
        .max_deleted_id
        .filter(|&id| id != Id::MIN || !is_legacy);
    let counters = Counters {
        last_id: args.last_id,
        max_deleted_id: max_deleted_id.unwrap_or(old.max_deleted_id),
        entries_added,
    };
    stream.set_counters(state, counters)?;
    state.save(stream)?;
    Ok(Reply::OK)
}
