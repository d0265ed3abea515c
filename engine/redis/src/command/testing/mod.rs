//! An in-memory store for testing commands, in this crate and in those that depend on it.

#[cfg(test)]
mod assertions;
pub(crate) mod memory_keyspace;

use bytes::Bytes;

use super::keyspace::events;
use super::{Command, MemoryKeyspace, Parsed, Quota, Reply, Transaction, table};
use crate::archive::aof::encode;
use crate::collection::Limits;
#[cfg(test)]
pub(super) use assertions::{assert_replies_and_events, tiny_limits};
use trilith_store::ranges::Changes;

/// Sample command lines for string, bitmap and keyspace commands and their options.
#[cfg(test)]
pub(super) const SAMPLE_COMMANDS: &[&str] = &[
    "GET k",
    "SET k v",
    "SET k v NX GET PX 77",
    "SET k v XX KEEPTTL",
    "SET k v EXAT 99999999999",
    "SETNX k v",
    "GETSET k v",
    "GETDEL k",
    "SET k v IFEQ w XX GET PX 5",
    "SET k v IFDNE f7042be43fb80714",
    "DELEX k IFNE v",
    "DELIFEQ k v",
    "DIGEST k",
    "MSETEX 2 a 1 b 2 NX EX 5",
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

/// A test store with a manually set clock.
pub struct Store {
    pub now_ms: u64,
    pub keyspace: MemoryKeyspace,
    /// The database that subsequent commands use.
    pub database: u8,
    /// The quota of each command line.
    pub quota: Quota,
    /// The changes that the last line made.
    last_changes: Changes,
}

pub fn split_args(line: &str) -> Vec<Bytes> {
    line.split_whitespace()
        .map(|arg| Bytes::copy_from_slice(arg.as_bytes()))
        .collect()
}

/// Parses a line as a store command.
///
/// # Errors
/// The error reply, if the line is invalid.
pub fn parse(line: &str) -> Result<Command, Reply> {
    match table::parse(&mut split_args(line))? {
        Parsed::Store(command) => Ok(command),
        Parsed::Session(session) => panic!("{session:?} is a session command"),
    }
}

impl Store {
    pub fn at(now_ms: u64) -> Self {
        Self {
            now_ms,
            keyspace: MemoryKeyspace::default(),
            database: 0,
            quota: Quota::Memory(u64::MAX),
            last_changes: Changes::default(),
        }
    }

    pub fn with_limits(mut self, limits: Limits) -> Self {
        self.keyspace.limits = limits;
        self
    }

    /// Whether the store has no keys, not even expired ones.
    pub fn is_empty(&self) -> bool {
        self.keyspace.keys().is_empty()
    }

    /// Runs a line, or several separated by `; ` as a transaction, and formats the reply: `+status`, `-error`, `:1`,
    /// `$bulk`, `$-1`, `[a b]`, `{a=b}`.
    pub fn run(&mut self, line: &str) -> String {
        let commands = line
            .split("; ")
            .map(|line| Ok(parse(line)?.in_database(self.database)));
        let command = match commands.collect::<Result<Vec<_>, Reply>>() {
            Ok(mut commands) if commands.len() == 1 => commands.remove(0),
            Ok(commands) => Command::Exec(Transaction::new(Vec::new(), commands).into()),
            Err(reply) => return format_reply(&reply),
        };
        format_reply(&self.apply(&command))
    }

    /// Runs a command, after checking that its encoding round-trips.
    pub fn apply(&mut self, command: &Command) -> Reply {
        assert_round_trips(command);
        let (reply, changes) = self
            .keyspace
            .run_with_quota(command, self.now_ms, self.quota);
        self.last_changes = changes;
        reply
    }

    /// The events of the last line: `$ set k, g expire k`.
    pub fn events(&self) -> String {
        let events = events::changes(&self.last_changes.events);
        let events = events.map(|event| {
            let key = event.key.escape_ascii();
            format!("{} {} {key}", event.class, event.name)
        });
        events.collect::<Vec<_>>().join(", ")
    }

    /// The number of bytes that the last line wrote to the store and to the AOF.
    pub fn written_bytes(&self) -> u64 {
        self.last_changes.logical_bytes() + self.last_changes.journal.len() as u64
    }

    /// Replays the AOF commands of another store's last line.
    pub fn load_journal_of(&mut self, other: &Self) {
        for (_, args) in encode::commands_in(&other.last_changes.journal) {
            let mut args: Vec<Bytes> = args.into_iter().map(Bytes::copy_from_slice).collect();
            let Ok(Parsed::Store(command)) = table::parse(&mut args) else {
                panic!("{args:?} is not a store command")
            };
            assert!(!self.apply(&command).is_error());
        }
    }

    /// The AOF commands of the last line: `DEL k; RPUSH k a`.
    pub fn journal(&self) -> String {
        let text = String::from_utf8_lossy(&self.last_changes.journal);
        let mut lines = text.lines();
        let commands = std::iter::from_fn(|| {
            let count: usize = lines.next()?[1..].parse().expect("the journal is RESP");
            let args: Vec<_> = (0..count).filter_map(|_| lines.nth(1)).collect();
            Some(args.join(" "))
        });
        commands.collect::<Vec<_>>().join("; ")
    }
}

pub(super) fn encoded(command: &Command) -> Vec<u8> {
    let mut bytes = Vec::new();
    command.encode(&mut bytes);
    bytes
}

fn assert_round_trips(command: &Command) {
    let decoded = Command::decode(&encoded(command)).expect("it was just encoded");
    assert_eq!(decoded, *command, "the encoding does not round-trip");
}

pub fn format_reply(reply: &Reply) -> String {
    match reply {
        Reply::Simple(text) => format!("+{text}"),
        Reply::Error(text) => format!("-{text}"),
        Reply::Int(number) => format!(":{number}"),
        Reply::Bulk(bytes) | Reply::Double(bytes) => format!("${}", String::from_utf8_lossy(bytes)),
        Reply::Null | Reply::NullArray => "$-1".to_owned(),
        Reply::Verbatim(text) => format!("${text}"),
        Reply::Array(items) | Reply::Set(items) => {
            let items: Vec<_> = items.iter().map(format_reply).collect();
            format!("[{}]", items.join(" "))
        }
        Reply::Paged(_)
        | Reply::Long(_)
        | Reply::Encoded(..)
        | Reply::Bool(_)
        | Reply::BigNumber(_)
        | Reply::Formatted(_) => format!("{reply:?}"),
        Reply::Pairs(pairs) => format_reply(&Reply::Array(
            pairs.iter().cloned().flat_map(<[_; 2]>::from).collect(),
        )),
        Reply::Map(pairs) | Reply::Keyed(pairs) => {
            let pairs = pairs
                .iter()
                .map(|(key, value)| format!("{}={}", format_reply(key), format_reply(value)));
            format!("{{{}}}", pairs.collect::<Vec<_>>().join(" "))
        }
    }
}
