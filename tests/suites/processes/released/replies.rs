//! Replies about collections, databases and functions, recorded from a released version. The current version must match
//! them.

use std::fs;
use std::io;
use std::path::Path;

use serde_json::{Value, json};
use trilith_tests::{Client, Reply};

use crate::released::fixtures::unpack;

/// A database number, a command and its reply. Bytes are written as code points.
pub type RecordedReply = (u8, Vec<String>, Value);

/// Whether a version supports more than strings in database 0.
pub fn has_types(version: &Path) -> bool {
    version.join("answers.tar.xz").exists()
}

/// Loads the recorded replies of a fixture. A strings-only version has none.
pub fn recorded_replies(version: &Path, name: &str) -> io::Result<Vec<RecordedReply>> {
    if !has_types(version) {
        return Ok(Vec::new());
    }
    let root = tempfile::tempdir()?;
    let directory = unpack(version, "answers", root.path());
    let text = fs::read_to_string(directory.join(name).with_extension("jsonl"))?;
    let records = text.lines().map(serde_json::from_str);
    let records: Vec<RecordedReply> = records.collect::<Result<_, _>>()?;
    assert!(!records.is_empty(), "{name}");
    Ok(records)
}

fn as_json(reply: Reply) -> Value {
    match reply {
        Reply::Simple(text) => json!(text),
        Reply::Error(text) => json!({ "error": text }),
        Reply::Integer(number) => json!(number),
        Reply::Bulk(bytes) => json!(bytes.into_iter().map(char::from).collect::<String>()),
        Reply::Nil => Value::Null,
        Reply::Array(items) => items.into_iter().map(as_json).collect(),
    }
}

/// Removes the permitted differences from a reply: the order of hashes and sets, idle times, and a stream's internal
/// layout.
fn normalise(command: &[String], reply: Value) -> Value {
    let Value::Array(mut items) = reply else {
        return reply;
    };
    let sorted = |width: usize| {
        let mut groups: Vec<Value> = items.chunks(width).map(|group| json!(group)).collect();
        groups.sort_by_cached_key(Value::to_string);
        groups
    };
    match (&*command[0], &*command[1]) {
        ("SMEMBERS", _) => items = sorted(1),
        ("HGETALL", _) => items = sorted(2),
        ("XINFO", "STREAM") => {
            items = sorted(2);
            items.retain(|field| !field[0].to_string().contains("radix-tree"));
        }
        ("XPENDING", _) => items.iter_mut().for_each(|entry| entry[2] = Value::Null),
        _ => {}
    }
    Value::Array(items)
}

/// Asserts that a server reproduces all recorded replies of a fixture.
pub fn assert_recorded_replies(client: &mut Client, version: &Path, name: &str) -> io::Result<()> {
    for records in recorded_replies(version, name)?.chunk_by(|one, other| one.0 == other.0) {
        let database = records[0].0.to_string();
        assert_eq!(client.call(&["SELECT", &database])?, Reply::ok());
        let commands: Vec<_> = records.iter().map(|record| record.1.clone()).collect();
        for ((_, command, expected), found) in records.iter().zip(client.pipeline(&commands)?) {
            assert_eq!(
                normalise(command, as_json(found)),
                normalise(command, expected.clone()),
                "{name}, database {database}: {command:?}"
            );
        }
    }
    client.call(&["SELECT", "0"]).map(drop)
}
