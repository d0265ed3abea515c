//! XADD and XSETID: the commands that move a stream's last ID.

use bytes::Bytes;

use super::super::args::{Args, is};
use super::super::state::Stop;
use super::super::{Reply, State};
use super::ids::{self, NewId};
use super::trim::Trim;
use super::{id_reply, open_existing};
use crate::collection::stream::{Counters, Id};
use crate::collection::{Collection, End, Stream};

pub(in crate::command) struct Add<'a> {
    key: &'a Bytes,
    creates: bool,
    trim: Trim,
    id: NewId,
    fields: &'a [Bytes],
}

pub(in crate::command) fn read_xadd<'a>(args: &mut Args<'a>) -> Result<Add<'a>, Reply> {
    let key = args.word();
    let (mut creates, mut trim, mut id) = (true, Trim::default(), NewId::Automatic);
    while let Some(word) = args.next_word() {
        if is(word, "nomkstream") {
            creates = false;
        } else if !trim.read_option(word, args)? {
            id = NewId::parse(word)?;
            break;
        }
    }
    trim.check()?;
    let fields = args.words();
    if fields.is_empty() || !fields.len().is_multiple_of(2) {
        return Err(Reply::wrong_arity(args.command()));
    }
    if id == NewId::Exact(Id::MIN) {
        return Err(Reply::error(
            "ERR The ID specified in XADD must be greater than 0-0",
        ));
    }
    Ok(Add {
        key,
        creates,
        trim,
        id,
        fields,
    })
}

pub(in crate::command) fn xadd(add: Add<'_>, state: &mut State<'_>) -> Result<Reply, Stop> {
    let mut stream = state.open::<Stream>(add.key)?;
    if !stream.exists() && !add.creates {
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

pub(in crate::command) struct SetId<'a> {
    key: &'a Bytes,
    last_id: Id,
    entries_added: Option<i64>,
    max_deleted_id: Option<Id>,
    /// Whether MAXDELETEDID is repeated, as in an AOF or an import: see `archive::rdb::stream::commands`.
    restores: bool,
}

pub(in crate::command) fn read_xsetid<'a>(args: &mut Args<'a>) -> Result<SetId<'a>, Reply> {
    let (key, last_id) = (args.word(), ids::exact(args.word())?);
    let (mut entries_added, mut max_deleted_id, mut repeats) = (None, None, 0);
    while let Some(word) = args.next_word() {
        if is(word, "entriesadded") {
            let count = args.option_integer()?;
            if count < 0 {
                return Err(Reply::error("ERR entries_added must be positive"));
            }
            entries_added = Some(count);
        } else if is(word, "maxdeletedid") && args.len() > 0 {
            let id = ids::exact(args.word())?;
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
    Ok(SetId {
        key,
        last_id,
        entries_added,
        max_deleted_id,
        restores: repeats > 1,
    })
}

pub(in crate::command) fn xsetid(set: SetId<'_>, state: &mut State<'_>) -> Result<Reply, Stop> {
    let mut stream = open_existing(set.key, state)?;
    let (old, is_legacy) = (stream.counters(), stream.is_legacy());
    if set.last_id < old.max_deleted_id && !set.restores && !is_legacy {
        return Ok(Reply::error(
            "ERR The ID specified in XSETID is smaller than current max_deleted_entry_id",
        ));
    }
    let last = stream.edge(state, End::Back)?;
    if last.is_some_and(|entry| set.last_id < entry.id) {
        return Ok(Reply::error(
            "ERR The ID specified in XSETID is smaller than the target stream top item",
        ));
    }
    let entries_added = set.entries_added.unwrap_or(old.entries_added);
    if entries_added.unsigned_abs() < stream.len() {
        return Ok(Reply::error(
            "ERR The entries_added specified in XSETID is smaller than the target stream length",
        ));
    }
    let max_deleted_id = set.max_deleted_id.filter(|&id| id != Id::MIN || !is_legacy);
    stream.set_counters(
        state,
        Counters {
            last_id: set.last_id,
            max_deleted_id: max_deleted_id.unwrap_or(old.max_deleted_id),
            entries_added,
        },
    )?;
    state.save(stream)?;
    Ok(Reply::OK)
}
