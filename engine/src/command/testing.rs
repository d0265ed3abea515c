//! A store in a map, for tests of commands.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{Command, Meta, Parsed, Reply, State, Value, apply, table};
use crate::Result;
use crate::db::Halt;

/// Every command, with every option.
pub(super) const LINES: &[&str] = &[
    "GET k",
    "SET k v",
    "SET k v NX GET PX 77",
    "SET k v XX KEEPTTL",
    "SET k v EXAT 99999999999",
    "SETNX k v",
    "GETSET k v",
    "GETDEL k",
    "GETEX k",
    "GETEX k PERSIST",
    "GETEX k EX 4",
    "APPEND k v",
    "STRLEN k",
    "INCRBY k -9223372036854775808",
    "INCRBY k 9223372036854775807",
    "DECR k",
    "INCRBYFLOAT k -1.50",
    "GETRANGE k 0 -1",
    "SETRANGE k 3 v",
    "GETBIT k 9",
    "SETBIT k 9 1",
    "BITCOUNT k",
    "BITCOUNT k 0 -1",
    "BITCOUNT k 1 -1 BIT",
    "BITPOS k 1",
    "BITPOS k 0 2",
    "BITPOS k 0 -2 7 BIT",
    "BITFIELD k",
    "BITFIELD k GET u8 0 OVERFLOW SAT SET i64 #1 -5 OVERFLOW FAIL INCRBY u63 9 3 GET i1 0",
    "BITFIELD_RO k GET u8 0",
    "BITOP AND a b c",
    "BITOP not a b",
    "LCS a b",
    "LCS a b LEN",
    "LCS a b IDX MINMATCHLEN 3 WITHMATCHLEN",
    "MGET a b c",
    "MSET a 1 b 2",
    "MSETNX a 1 b 2",
    "DEL a b",
    "EXISTS a",
    "TOUCH a b",
    "TYPE k",
    "RENAME a b",
    "RENAMENX a b",
    "COPY a b",
    "COPY a b REPLACE",
    "DUMP k",
    "OBJECT ENCODING k",
    "OBJECT FREQ k",
    "OBJECT IDLETIME k",
    "OBJECT REFCOUNT k",
    "RANDOMKEY",
    "SCANRANGE a b",
    "SCANRANGE a b LIMIT 3 REV",
    "EXPIRE k -5 XX GT",
    "PEXPIREAT k 12345 NX",
    "PERSIST k",
    "TTL k",
    "PTTL k",
    "EXPIRETIME k",
    "PEXPIRETIME k",
    "FLUSHALL",
    "SCAN 5 MATCH a* COUNT 3 TYPE string",
    "SCAN 0",
    "KEYS *",
    "DBSIZE",
    "EXPLAIN SET k v EX 5",
    "EXPLAIN FIELDS GETRANGE k 0 1",
];

/// Keys with their values and deadlines, at a fixed time.
pub(crate) struct Store {
    pub(crate) now_ms: u64,
    pub(crate) keys: BTreeMap<Vec<u8>, Value>,
}

pub(crate) fn words(line: &str) -> Vec<Bytes> {
    line.split_whitespace()
        .map(|word| Bytes::copy_from_slice(word.as_bytes()))
        .collect()
}

pub(super) fn parse(line: &str) -> Result<Command, Reply> {
    match table::parse(&mut words(line))? {
        Parsed::Store(command) => Ok(command),
        Parsed::Session(session) => panic!("{session:?} is for the connection"),
    }
}

impl Store {
    pub(super) fn at(now_ms: u64) -> Self {
        Self {
            now_ms,
            keys: BTreeMap::new(),
        }
    }

    /// Runs a line, by way of its encoding, and shows the reply: `+status`, `-error`, `:1`, `$bulk`,
    /// `$-1`, `[a b]`.
    pub(super) fn run(&mut self, line: &str) -> String {
        let command = match parse(line) {
            Ok(command) => command,
            Err(reply) => return show(&reply),
        };
        assert_encodes(&command);
        show(&apply(&command, self).unwrap())
    }
}

/// Checks that a command's encoding loses nothing.
pub(super) fn assert_encodes(command: &Command) {
    let mut encoded = Vec::new();
    command.encode(&mut encoded);
    let decoded = Command::decode(&encoded).unwrap();
    assert_eq!(decoded, *command, "does not survive its encoding");
}

pub(super) fn show(reply: &Reply) -> String {
    match reply {
        Reply::Simple(text) => format!("+{text}"),
        Reply::Error(text) => format!("-{text}"),
        Reply::Int(number) => format!(":{number}"),
        Reply::Bulk(bytes) => format!("${}", String::from_utf8_lossy(bytes)),
        Reply::Null | Reply::NullArray => "$-1".to_owned(),
        Reply::Verbatim(text) => format!("${text}"),
        Reply::Array(items) | Reply::Set(items) => {
            format!("[{}]", items.iter().map(show).collect::<Vec<_>>().join(" "))
        }
        Reply::Map(pairs) => {
            let pairs = pairs
                .iter()
                .map(|(key, value)| format!("{}={}", show(key), show(value)));
            format!("{{{}}}", pairs.collect::<Vec<_>>().join(" "))
        }
    }
}

impl State for Store {
    fn now_ms(&self) -> u64 {
        self.now_ms
    }

    fn seed(&self) -> u64 {
        7
    }

    fn get(&mut self, key: &[u8]) -> Result<Option<Value>, Halt> {
        let value = self.keys.get(key).cloned();
        Ok(value.filter(|value| value.deadline_ms == 0 || value.deadline_ms > self.now_ms))
    }

    fn meta(&mut self, key: &[u8]) -> Result<Option<Meta>, Halt> {
        Ok(self.get(key)?.map(|value| value.meta()))
    }

    fn put(&mut self, key: &[u8], value: Value) -> Result<(), Halt> {
        self.keys.insert(key.to_vec(), value);
        Ok(())
    }

    fn delete(&mut self, key: &[u8]) -> Result<(), Halt> {
        self.keys.remove(key);
        Ok(())
    }

    fn clear(&mut self) -> Result<(), Halt> {
        self.keys.clear();
        Ok(())
    }
}
