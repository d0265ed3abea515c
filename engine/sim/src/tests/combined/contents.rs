//! The keys of a store as clients see them, independently of how they are stored.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::records::Records;
use crate::machine::poll_now;
use crate::output::Node;
use crate::workload::parse_line;
use trilith_redis::command::testing::format_reply;
use trilith_redis::command::{Command, MemoryKeyspace, Reply};

/// A description of each live key, by database and name.
#[derive(Default)]
pub(super) struct Contents(pub(super) BTreeMap<(u8, Bytes), String>);

type RunCommand<'a> = &'a mut dyn FnMut(&str) -> Reply;

impl Contents {
    pub(super) fn of_model(model: &mut MemoryKeyspace, now_ms: u64) -> Self {
        let keys = model.keys().into_keys().collect();
        Self::read(keys, &mut |command| model.run(command, now_ms))
    }

    pub(super) fn of_node(node: &Node, records: &Records, now_ms: u64) -> Self {
        let mut run = |command: &Command| {
            let reply = poll_now(node.store().read(command, now_ms));
            reply.unwrap().unwrap()
        };
        Self::read(records.keys(), &mut run)
    }

    fn read(keys: Vec<(u8, Bytes)>, run: &mut dyn FnMut(&Command) -> Reply) -> Self {
        let described = keys.into_iter().filter_map(|(database, key)| {
            let name = key.escape_ascii().to_string();
            let command = |line: &str| parse_line(&line.replace('@', &name)).in_database(database);
            Some(((database, key), describe(&mut |line| run(&command(line)))?))
        });
        Self(described.collect())
    }

    pub(super) fn add(&mut self, other: Self) {
        self.0.extend(other.0);
    }

    /// Describes the first difference, if there is one.
    pub(super) fn compare(&self, actual: &Self) -> Result<(), String> {
        self.0.keys().chain(actual.0.keys()).try_for_each(|key| {
            let [expected, actual] =
                [self, actual].map(|all| all.0.get(key).map_or("no key", |text| text));
            difference(expected, actual).map_err(|reason| format!("key {key:?}: {reason}"))
        })
    }
}

/// Compares two texts. The error quotes both from shortly before their first difference.
pub(super) fn difference(expected: &str, actual: &str) -> Result<(), String> {
    if expected == actual {
        return Ok(());
    }
    let pairs = expected.chars().zip(actual.chars());
    let start = pairs.take_while(|(a, b)| a == b).count().saturating_sub(60);
    let [expected, actual] =
        [expected, actual].map(|text| String::from_iter(text.chars().skip(start).take(200)));
    Err(format!(
        "at offset {start}, expected `{expected}` but found `{actual}`"
    ))
}

fn describe(read: RunCommand<'_>) -> Option<String> {
    let key_type = format_reply(&read("TYPE @"));
    let value = match &key_type[..] {
        "+none" => return None,
        "+string" => text(&read("GET @")),
        "+list" => format_reply(&read("LRANGE @ 0 -1")),
        "+zset" => format_reply(&read("ZRANGE @ 0 -1 WITHSCORES")),
        "+set" => sorted(read("SMEMBERS @")).join(" "),
        "+hash" => describe_hash(read)?,
        _ => describe_stream(read),
    };
    let deadline = format_reply(&read("PEXPIRETIME @"));
    Some(format!("{key_type} until {deadline} {value}"))
}

fn describe_hash(read: RunCommand<'_>) -> Option<String> {
    let fields = sorted(read("HKEYS @"));
    let (count, names) = (fields.len(), fields.join(" "));
    (count > 0).then(|| {
        let values = items(read(&format!("HMGET @ {names}")));
        let deadlines = items(read(&format!("HPEXPIRETIME @ FIELDS {count} {names}")));
        let field = |at: usize| {
            let (value, deadline) = (text(&values[at]), format_reply(&deadlines[at]));
            format!("{}={value}{deadline} ", fields[at])
        };
        (0..count).map(field).collect()
    })
}

/// Describes a stream, without its radix tree statistics and its delivery times, which a restore clamps to the current time.
fn describe_stream(read: RunCommand<'_>) -> String {
    let mut summary = read("XINFO STREAM @");
    if let Reply::Map(fields) = &mut summary {
        fields.retain(|(name, _)| !text(name).contains("radix-tree"));
    }
    let mut parts = vec![read("XRANGE @ - +"), summary, read("XINFO GROUPS @")];
    for pending in items(read("XPENDING @ g - + 1000000")) {
        let [id, consumer, _idle_ms, deliveries] = items(pending).try_into().unwrap();
        parts.extend([id, consumer, deliveries]);
    }
    format_reply(&Reply::Array(parts))
}

fn items(reply: Reply) -> Vec<Reply> {
    match reply {
        Reply::Array(items) | Reply::Set(items) => items,
        Reply::Error(text) if text.starts_with("NOGROUP") => Vec::new(),
        other => panic!("expected an array: {other:?}"),
    }
}

fn sorted(reply: Reply) -> Vec<String> {
    let mut texts = Vec::from_iter(items(reply).iter().map(text));
    texts.sort();
    texts
}

fn text(reply: &Reply) -> String {
    match reply {
        Reply::Bulk(bytes) => bytes.escape_ascii().to_string(),
        other => format_reply(other),
    }
}
