//! Commands that move or copy a value to another key.

use bytes::Bytes;

use crate::command::parse::args::Args;
use crate::command::{Command, DATABASES, Reply, State, Stop, parse_integer};

pub(crate) const SAME_OBJECT: Reply =
    Reply::error("ERR source and destination objects are the same");

pub(crate) fn parse_rename(args: &mut Args<'_>) -> Result<Command, Reply> {
    Ok(Command::Rename {
        keys: [args.take(), args.take()],
        if_absent: false,
    })
}

pub(crate) fn parse_renamenx(args: &mut Args<'_>) -> Result<Command, Reply> {
    Ok(Command::Rename {
        keys: [args.take(), args.take()],
        if_absent: true,
    })
}

pub(crate) fn parse_copy(args: &mut Args<'_>) -> Result<Command, Reply> {
    let keys = [args.take(), args.take()];
    let (mut replace, mut database) = (false, None);
    while let Some(arg) = args.next() {
        if arg.eq_ignore_ascii_case(b"replace") {
            replace = true;
        } else if arg.eq_ignore_ascii_case(b"db") && args.len() > 0 {
            database = Some(parse_database(&args.take())?);
        } else {
            return Err(Reply::SYNTAX);
        }
    }
    if keys[0] == keys[1] && database.is_none() {
        return Err(SAME_OBJECT);
    }
    Ok(Command::Copy {
        keys,
        replace,
        database,
    })
}

/// Parses a database number.
///
/// # Errors
///
/// The error reply, if the argument is not an integer or is out of range.
pub fn parse_database(arg: &[u8]) -> Result<u8, Reply> {
    match parse_integer(arg) {
        Some(number) if (0..DATABASES.into()).contains(&number) => Ok(number as u8),
        Some(number) if i32::try_from(number).is_err() => Err(Reply::error(
            "ERR value is out of range, value must between -2147483648 and 2147483647",
        )),
        Some(_) => Err(Reply::error("ERR DB index is out of range")),
        None => Err(Reply::NOT_AN_INTEGER),
    }
}

pub(crate) fn rename(
    [from, to]: &[Bytes; 2],
    if_absent: bool,
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let Some(value) = state.get(from)? else {
        return Ok(Reply::error("ERR no such key"));
    };
    let can_rename = from != to && (!if_absent || state.meta(to)?.is_none());
    if can_rename {
        state.rename(from, value, to)?;
    }
    Ok(match if_absent {
        true => Reply::Int(can_rename.into()),
        false => Reply::OK,
    })
}

pub(crate) fn copy(
    [from, to]: &[Bytes; 2],
    replace: bool,
    database: Option<u8>,
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let namespace = state.namespace(from);
    let database = database.unwrap_or(namespace.database);
    if from == to && database == namespace.database {
        return Ok(SAME_OBJECT);
    }
    let Some(value) = state.get(from)? else {
        return Ok(Reply::Int(0));
    };
    let live_part = state.live_part_of(from, &value)?;
    state.select(database);
    if !replace && state.meta(to)?.is_some() {
        return Ok(Reply::Int(0));
    }
    match live_part {
        Some(fields) => state.put_live_copy((namespace, from), value, fields, to)?,
        None => state.put_copy((namespace, from), value, to)?,
    }
    Ok(Reply::Int(1))
}

pub(crate) fn parse_move(args: &mut Args<'_>) -> Result<(Bytes, u8), Reply> {
    Ok((args.take(), parse_database(&args.take())?))
}

pub(crate) fn move_key((key, database): (Bytes, u8), state: &mut State<'_>) -> Result<Reply, Stop> {
    let namespace = state.namespace(&key);
    if database == namespace.database {
        return Ok(SAME_OBJECT);
    }
    let value = state.get(&key)?.ok_or(Reply::Int(0))?;
    state.delete(&key)?;
    state.select(database);
    if state.meta(&key)?.is_some() {
        // Returning an error rolls back the delete.
        return Err(Reply::Int(0).into());
    }
    state.put_copy((namespace, &key), value, &key)?;
    Ok(Reply::Int(1))
}

#[cfg(test)]
mod tests {
    use crate::command::testing::Store;

    #[test]
    fn rename_and_copy_preserve_the_deadline() {
        let mut store = Store::at(1_000_000);
        store.run("SET a 1 PX 700");
        assert_eq!(store.run("RENAME a b"), "+OK");
        assert_eq!(store.run("EXISTS a"), ":0");
        assert_eq!(store.run("PTTL b"), ":700");
        assert_eq!(store.run("COPY b c"), ":1");
        assert_eq!(store.run("PTTL c"), ":700");
        assert_eq!(store.run("MGET b c"), "[$1 $1]");
    }

    #[test]
    fn renamenx_and_copy_without_replace_keep_the_destination() {
        let mut store = Store::at(1_000_000);
        store.run("MSET a 1 b 2");
        store.assert_replies(&[
            "RENAMENX a b => :0",
            "COPY a b => :0",
            "GET b => $2",
            "COPY a b REPLACE DB 0 => :1",
            "GET b => $1",
            "RENAMENX a c => :1",
            "RENAME a b => -ERR no such key",
            "RENAME b b => +OK",
            "RENAMENX b b => :0",
            "COPY b b => -ERR source and destination objects are the same",
            "COPY b c DB 16 => -ERR DB index is out of range",
        ]);
    }
}
