//! Commands on keys of any type, and on the whole keyspace.

pub(crate) mod cursors;
pub(crate) mod dump;
pub(crate) mod expiry;
pub(crate) mod live_keys;
pub(crate) mod object;
pub(crate) mod random_key;
pub(crate) mod rename;
pub(crate) mod scan_range;
pub(crate) mod sort;

use bytes::Bytes;

use super::parse::args::{Args, is_keyword};
use super::{Command, Reply, ScanArgs, State, Stop, table};

const DEFAULT_SCAN_COUNT: u64 = 10;

pub(super) fn parse_del(args: &mut Args<'_>) -> Result<Command, Reply> {
    Ok(Command::Del(args.rest()))
}

pub(super) fn parse_exists(args: &mut Args<'_>) -> Result<Command, Reply> {
    Ok(Command::Exists(args.rest()))
}

pub(super) fn parse_keys(args: &mut Args<'_>) -> Result<Command, Reply> {
    Ok(Command::Keys(args.take()))
}

pub(super) fn parse_randomkey(_args: &mut Args<'_>) -> Result<Command, Reply> {
    Ok(Command::RandomKey)
}

pub(super) fn parse_dbsize(_args: &mut Args<'_>) -> Result<Command, Reply> {
    Ok(Command::DbSize)
}

pub(super) fn parse_flush(args: &mut Args<'_>) -> Result<Command, Reply> {
    match args.next() {
        None => {}
        // In both modes the keys are removed immediately, and their space is reclaimed in the background.
        Some(arg) if is_keyword(&arg, "async") || is_keyword(&arg, "sync") => {}
        Some(_) => return Err(Reply::SYNTAX),
    }
    args.end()?;
    Ok(Command::FlushAll)
}

pub(super) fn parse_flushdb(args: &mut Args<'_>) -> Result<Command, Reply> {
    parse_flush(args).and(Ok(Command::FlushDb))
}

pub(super) fn parse_scan(args: &mut Args<'_>) -> Result<Command, Reply> {
    let cursor = std::str::from_utf8(&args.take())
        .ok()
        .and_then(|text| text.parse().ok());
    let cursor = cursor.ok_or(Reply::error("ERR invalid cursor"))?;
    let mut scan = ScanArgs {
        cursor,
        pattern: None,
        count: DEFAULT_SCAN_COUNT,
        type_name: None,
    };
    while let Some(arg) = args.next() {
        match arg.to_ascii_lowercase().as_slice() {
            b"match" => scan.pattern = Some(args.next().ok_or(Reply::SYNTAX)?),
            b"count" => {
                let count = u64::try_from(args.option_integer()?).ok();
                scan.count = count.filter(|&count| count > 0).ok_or(Reply::SYNTAX)?;
            }
            b"novalues" => return Err(super::parse::elements::NOVALUES_ONLY_IN_HSCAN),
            b"type" => {
                let type_name = args.next().ok_or(Reply::SYNTAX)?;
                scan.type_name = Some(Bytes::from(type_name.to_ascii_lowercase()));
            }
            _ => return Err(Reply::SYNTAX),
        }
    }
    // A pattern that matches every key is not needed.
    scan.pattern.take_if(|pattern| **pattern == *b"*");
    Ok(Command::Scan(scan))
}

/// The EXPLAIN option that requests name-value output. No command has this name.
const FIELDS: &str = "fields";

/// Returns the index of the nested command's name in the arguments of EXPLAIN, or `None` for any other command.
pub fn explained_command_index(args: &[Bytes]) -> Option<usize> {
    let is_keyword_at = |at: usize, name| args.get(at).is_some_and(|arg| is_keyword(arg, name));
    is_keyword_at(0, "explain").then(|| 1 + usize::from(is_keyword_at(1, FIELDS)))
}

pub(super) fn parse_explain(args: &mut Args<'_>) -> Result<Command, Reply> {
    const NOT_EXPLAINABLE: Reply = Reply::error(
        "ERR EXPLAIN requires a command that reads or writes keys, such as EXPLAIN GET key",
    );
    let argv = &mut args.rest();
    let as_fields = argv.first().is_some_and(|arg| is_keyword(arg, FIELDS));
    let argv = &mut argv[usize::from(as_fields)..];
    // Checked before parsing, as nested EXPLAINs could exhaust the stack.
    if argv.first().is_none_or(|name| is_keyword(name, "explain")) {
        return Err(NOT_EXPLAINABLE);
    }
    match table::parse(argv)? {
        table::Parsed::Session(_) => Err(NOT_EXPLAINABLE),
        table::Parsed::Store(command) => Ok(Command::Explain {
            command: Box::new(command),
            as_fields,
        }),
    }
}

pub(super) fn del(keys: &[Bytes], state: &mut State<'_>) -> Result<Reply, Stop> {
    state.hint_keys(keys.iter());
    let mut count = 0;
    for key in keys {
        if state.meta(key)?.is_some() {
            state.delete(key)?;
            count += 1;
        }
    }
    Ok(Reply::Int(count))
}

pub(super) fn exists(keys: &[Bytes], state: &mut State<'_>) -> Result<Reply, Stop> {
    state.hint_keys(keys.iter());
    let mut count = 0;
    for key in keys {
        count += i64::from(state.meta(key)?.is_some());
    }
    Ok(Reply::Int(count))
}

pub(super) fn type_of(key: Bytes, state: &mut State<'_>) -> Result<Reply, Stop> {
    let name = state.meta(&key)?.map_or("none", |meta| meta.kind.name());
    Ok(Reply::Simple(name.into()))
}

pub(super) fn clear(database: Option<u8>, state: &mut State<'_>) -> Result<Reply, Stop> {
    state.clear(database)?;
    Ok(Reply::OK)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::super::testing::{Store, parse};
    use super::super::{Command, ScanArgs};

    #[test]
    fn del_and_exists_count_existing_keys() {
        let mut store = Store::at(1_000_000);
        store.run("MSET a 1 b 2");
        assert_eq!(store.run("EXISTS a b c a"), ":3");
        assert_eq!(store.run("DEL a a c"), ":1");
        assert_eq!(store.run("UNLINK b"), ":1");
        assert_eq!(store.run("DELETE b"), ":0");
        assert_eq!(store.run("TYPE b"), "+none");
        store.run("SET b 1");
        assert_eq!(store.run("TYPE b"), "+string");
    }

    #[test]
    fn an_expired_key_is_not_counted_as_deleted() {
        let mut store = Store::at(1_000_000);
        store.run("SET k v PX 1");
        store.now_ms += 1;
        assert_eq!(store.run("DEL k"), ":0");
    }

    #[test]
    fn flushing_removes_everything() {
        let mut store = Store::at(1_000_000);
        store.run("MSET a 1 b 2");
        assert_eq!(store.run("FLUSHALL async"), "+OK");
        assert_eq!(store.run("EXISTS a b"), ":0");
        assert_eq!(store.run("FLUSHDB NOW"), "-ERR syntax error");
        assert_eq!(store.run("FLUSHDB sync async"), "-ERR syntax error");
    }

    #[test]
    fn scan_takes_its_options_in_any_order() {
        let scan = |cursor, pattern: Option<&str>, count, type_name: Option<&str>| {
            Ok(Command::Scan(ScanArgs {
                cursor,
                pattern: pattern.map(|text| text.to_owned().into()),
                count,
                type_name: type_name.map(|text| text.to_owned().into()),
            }))
        };
        assert_eq!(parse("SCAN 0"), scan(0, None, 10, None));
        assert_eq!(parse("SCAN 0 MATCH *"), scan(0, None, 10, None));
        assert_eq!(
            parse("SCAN 18446744073709551615 TYPE String COUNT 7 MATCH a*"),
            scan(u64::MAX, Some("a*"), 7, Some("string"))
        );
    }

    #[test]
    fn scan_rejects_invalid_arguments_with_redis_errors() {
        let mut store = Store::at(1_000_000);
        store.assert_replies(&[
            "SCAN x => -ERR invalid cursor",
            "SCAN -1 => -ERR invalid cursor",
            "SCAN 0 COUNT 0 => -ERR syntax error",
            "SCAN 0 COUNT x => -ERR value is not an integer or out of range",
            "SCAN 0 COUNT => -ERR syntax error",
            "SCAN 0 FOO => -ERR syntax error",
        ]);
    }

    #[test]
    fn explain_wraps_a_command_but_not_another_explain() {
        for (line, fields) in [("EXPLAIN GET k", false), ("EXPLAIN Fields GET k", true)] {
            let Ok(Command::Explain { command, as_fields }) = parse(line) else {
                panic!("not an explain");
            };
            assert_eq!(*command, Command::Get(Bytes::from_static(b"k")));
            assert_eq!(as_fields, fields);
        }
        let mut store = Store::at(1_000_000);
        for command in [
            "EXPLAIN PING",
            "EXPLAIN EXPLAIN GET k",
            "EXPLAIN FIELDS EXPLAIN GET k",
            "EXPLAIN FIELDS",
        ] {
            store.assert_reply_starts_with(command, "-ERR EXPLAIN requires a command");
        }
        store.assert_replies(&["EXPLAIN GET => -ERR wrong number of arguments for 'get' command"]);
        store.assert_reply_starts_with("EXPLAIN NOPE", "-ERR unknown command 'NOPE'");
    }
}
