//! Commands on keys of any type, and on all keys at once.

use bytes::Bytes;

use super::args::Args;
use super::state::Stop;
use super::{Command, Reply, ScanArgs, State, table};
use trilith_store::Result;

/// How many keys SCAN looks at by default.
const SCAN_COUNT: u64 = 10;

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
        // In both cases the keys are gone at once, and their space is freed in the background.
        Some(word) if word.eq_ignore_ascii_case(b"async") || word.eq_ignore_ascii_case(b"sync") => {
        }
        Some(_) => return Err(Reply::SYNTAX),
    }
    args.end()?;
    Ok(Command::Clear)
}

pub(super) fn parse_flushdb(args: &mut Args<'_>) -> Result<Command, Reply> {
    parse_flush(args).and(Ok(Command::ClearDatabase))
}

pub(super) fn parse_scan(args: &mut Args<'_>) -> Result<Command, Reply> {
    let cursor = std::str::from_utf8(&args.take())
        .ok()
        .and_then(|text| text.parse().ok());
    let cursor = cursor.ok_or(Reply::error("ERR invalid cursor"))?;
    let mut scan = ScanArgs {
        cursor,
        pattern: None,
        count: SCAN_COUNT,
        of_type: None,
    };
    while let Some(word) = args.next() {
        match word.to_ascii_lowercase().as_slice() {
            b"match" => scan.pattern = Some(args.next().ok_or(Reply::SYNTAX)?),
            b"count" => {
                let count = u64::try_from(args.option_integer()?).unwrap_or(0);
                if count == 0 {
                    return Err(Reply::SYNTAX);
                }
                scan.count = count;
            }
            b"novalues" => return Err(super::elements::ONLY_HSCAN),
            b"type" => {
                let of_type = args.next().ok_or(Reply::SYNTAX)?;
                scan.of_type = Some(Bytes::from(of_type.to_ascii_lowercase()));
            }
            _ => return Err(Reply::SYNTAX),
        }
    }
    // A pattern that matches every key is not needed.
    scan.pattern.take_if(|pattern| **pattern == *b"*");
    Ok(Command::Scan(scan))
}

/// The word between EXPLAIN and a command that asks for fields. No command has this name.
const FIELDS: &str = "fields";

/// The position of an explained command's name among the words of EXPLAIN; `None` for any other
/// command.
pub fn explained(words: &[Bytes]) -> Option<usize> {
    let is = |at: usize, name: &str| {
        let word: Option<&Bytes> = words.get(at);
        word.is_some_and(|word| word.eq_ignore_ascii_case(name.as_bytes()))
    };
    is(0, "explain").then(|| 1 + usize::from(is(1, FIELDS)))
}

pub(super) fn parse_explain(args: &mut Args<'_>) -> Result<Command, Reply> {
    const NOT_THIS: Reply = Reply::error(
        "ERR EXPLAIN requires a command that reads or writes keys, such as EXPLAIN GET key",
    );
    let words = &mut args.rest();
    let is_fields = |word: &Bytes| word.eq_ignore_ascii_case(FIELDS.as_bytes());
    let as_fields = words.first().is_some_and(is_fields);
    let words = &mut words[usize::from(as_fields)..];
    // Checked before parsing, as nested EXPLAINs could exhaust the stack.
    if words
        .first()
        .is_none_or(|name| name.eq_ignore_ascii_case(b"explain"))
    {
        return Err(NOT_THIS);
    }
    match table::parse(words)? {
        table::Parsed::Session(_) => Err(NOT_THIS),
        table::Parsed::Store(command) => Ok(Command::Explain {
            command: Box::new(command),
            as_fields,
        }),
    }
}

pub(super) fn del(keys: &[Bytes], state: &mut State<'_>) -> Result<Reply, Stop> {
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
    let mut count = 0;
    for key in keys {
        count += i64::from(state.meta(key)?.is_some());
    }
    Ok(Reply::Int(count))
}

pub(super) fn type_of(key: Bytes, state: &mut State<'_>) -> Result<Reply, Stop> {
    let name = state.meta(&key)?.map_or("none", |meta| meta.of.name());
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
    fn del_and_exists_count_what_is_there() {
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
        let scan = |cursor, pattern: Option<&'static str>, count, of_type: Option<&'static str>| {
            Ok(Command::Scan(ScanArgs {
                cursor,
                pattern: pattern.map(|text| Bytes::from_static(text.as_bytes())),
                count,
                of_type: of_type.map(|text| Bytes::from_static(text.as_bytes())),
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
    fn scan_refuses_what_redis_refuses() {
        let mut store = Store::at(1_000_000);
        assert_eq!(store.run("SCAN x"), "-ERR invalid cursor");
        assert_eq!(store.run("SCAN -1"), "-ERR invalid cursor");
        assert_eq!(store.run("SCAN 0 COUNT 0"), "-ERR syntax error");
        assert_eq!(
            store.run("SCAN 0 COUNT x"),
            "-ERR value is not an integer or out of range"
        );
        assert_eq!(store.run("SCAN 0 COUNT"), "-ERR syntax error");
        assert_eq!(store.run("SCAN 0 FOO"), "-ERR syntax error");
    }

    #[test]
    fn explain_holds_a_command_but_not_another_explain() {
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
            assert!(
                store
                    .run(command)
                    .starts_with("-ERR EXPLAIN requires a command"),
                "{command}"
            );
        }
        assert_eq!(
            store.run("EXPLAIN GET"),
            "-ERR wrong number of arguments for 'get' command"
        );
        assert!(
            store
                .run("EXPLAIN NOPE")
                .starts_with("-ERR unknown command 'NOPE'")
        );
    }
}
